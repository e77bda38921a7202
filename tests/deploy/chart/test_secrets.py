"""The Secrets that the chart makes: its CA, the certificates and the API keys."""

import re

from tests.deploy.chart.control_plane import run
from tests.deploy.chart.releases import (
    KEY,
    MARKS,
    apply,
    both_helms,
    both_ways_to_apply,
    install,
    with_hooks,
)

pytestmark = MARKS


@both_helms
def test_the_ca_and_the_keys_last_over_upgrade_rollback_and_reinstall(release):
    def secrets(*suffixes):
        return [release.secret(suffix) for suffix in suffixes]

    install(release, KEY)
    lasting, certificates = secrets("ca-key", "ca", "key-jobs"), secrets("node", "admin")
    assert all(lasting)
    release.helm("upgrade", "--no-hooks", "replicas=5")
    assert secrets("ca-key", "ca", "key-jobs", "node", "admin") == lasting + certificates
    with_hooks(release, "rollback", jobs=[True, True])
    release.uninstall()
    assert release.claims() == [0, 1, 2]
    install(release, KEY)
    assert secrets("ca-key", "ca", "key-jobs") == lasting


@both_helms
def test_a_rollback_brings_back_a_key_that_was_taken_out_of_the_values(release):
    install(release, KEY)
    key = release.secret("key-jobs")
    release.helm("upgrade", "--no-hooks", "--reset-values")
    if release.program == "helm3":
        # It can't take a kept object back. The manual says what to do.
        assert "no Secret with the name" in release.refusal("rollback", "1", "--no-hooks")
        release.kubectl("delete", f"secret/{release.name}-key-jobs")
    release.helm("rollback", "1", "--no-hooks")
    assert release.secret("key-jobs") == key


@both_helms
def test_an_upgrade_renews_a_certificate_that_is_old_or_missing_or_has_other_names(release, tmp_path):
    install(release)
    ca = tmp_path / "ca.pem"
    ca.write_bytes(release.secret("ca")["ca.crt"])

    def check_renewed(*values, host="localhost"):
        old = seen[-1]
        release.helm("upgrade", "--no-hooks", *values)
        seen.append(release.secret("node")["tls.crt"].decode())
        assert seen[-1] != old
        run("openssl", "verify", "-CAfile", ca, "-verify_hostname", host, input=seen[-1])

    seen = [release.secret("node")["tls.crt"].decode()]
    secret = f"secret/{release.name}-node"
    # As if time had passed. Helm 4 notices that somebody else has written the annotation.
    release.kubectl("annotate", "--overwrite", secret, "lockstead/renew-after=1")
    check_renewed(*(["--force-conflicts"] if release.program == "helm" else []))
    release.kubectl("delete", secret)
    check_renewed(host=f"{release.name}.{release.namespace}")
    check_renewed("tls.extraNames={locks.example.com}", host="locks.example.com")


@both_ways_to_apply
def test_without_lookup_the_server_refuses_to_replace_the_ca_and_the_keys(release, options):
    def sync():
        return apply(release, release.helm("template", "--no-hooks", KEY).stdout, *options, check=False)

    def secrets():
        return [release.secret(suffix) for suffix in ("ca-key", "ca", "node", "admin", "key-jobs")]

    assert sync().returncode == 0
    first = secrets()
    second = sync()
    assert secrets() == first
    assert second.returncode != 0
    assert "field is immutable" in second.stderr


@both_helms
def test_the_key_of_prometheus_reads_only_the_metrics_unless_the_values_define_it(release):
    def scopes(*values):
        job = release.helm("template", "--show-only=templates/keys.yaml", "monitoring.serviceMonitor=true", *values)
        return re.findall(r'"--allow=(.*)"', job.stdout)

    assert scopes() == ["read:/metrics"]
    assert scopes("keys.prometheus.allow={read:*}") == ["read:*"]
