"""The manual's steps that let pods sign in with their own tokens."""

from pathlib import Path

from tests.support.examples.blocks import BLOCK
from tests.support.manual import printed, section

PLACE = "kubernetes.md", "Pods without a secret"
# As in the manual.
AUDIENCE = "lockstead"
NAMESPACE = "billing"


def manuals_values(folder: Path) -> str:
    """Returns the option for Helm."""
    [values] = [block[3] for block in BLOCK.finditer(section(*PLACE)) if block[2] == "yaml"]
    (folder / "issuers.yaml").write_text(values)
    return f"--values={folder / 'issuers.yaml'}"


def manuals_key_command() -> str:
    return printed(*PLACE)


def pod_spec(container: dict) -> dict:
    """A pod of the restricted profile with a projected token as its key, and the nodes' CA from the Secret `lockstead-ca`."""
    variables = {"LOCKSTEAD_CA": "/lockstead-secrets/ca.crt", "LOCKSTEAD_KEY_FILE": "/lockstead-secrets/token"}
    sources = [{"secret": {"name": "lockstead-ca"}}, {"serviceAccountToken": {"audience": AUDIENCE, "path": "token"}}]
    settings = {
        "name": "job",
        "env": [{"name": name, "value": value} for name, value in variables.items()],
        "volumeMounts": [{"name": "lockstead", "mountPath": "/lockstead-secrets", "readOnly": True}],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    return {
        "restartPolicy": "Never",
        "securityContext": {"runAsNonRoot": True, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [settings | container],
        "volumes": [{"name": "lockstead", "projected": {"sources": sources}}],
    }
