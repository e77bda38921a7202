"""Takes a hold through its steps, and checks each response against the node's /openapi.json: `python3 steps.py URL`."""

import secrets
import sys

import schemathesis
from schemathesis.specs.openapi.checks import response_schema_conformance, status_code_conformance

HOLD = {"name": "deploy", "owner": "run"}
STEPS_MAX = 256


def check(url):
    schema = schemathesis.openapi.from_url(f"{url}/openapi.json")

    def call(method, path, status, **parts):
        case = schema[f"/v1/locks/{path}"][method].Case(**parts)
        response = case.call(base_url=url)
        assert response.status_code == status, response.text
        for conforms in status_code_conformance, response_schema_conformance:
            case.validate_response(response, checks=[conforms])
        return response.json()

    def step(status=200, **change):
        return call("POST", "step", status, body=HOLD | change, media_type="application/json")

    step(409)
    grant = call("POST", "acquire", 200, body=HOLD | {"sequence": 7, "ttl_ms": 600_000}, media_type="application/json")
    assert step()["steps"] == 0
    ids = [secrets.token_hex(16) for _ in range(STEPS_MAX)]
    for each in ids:
        step(begin=each)
    assert step(429, begin=secrets.token_hex(16))["error"]["what"] == "steps"
    step(renew=ids[0], ttl_ms=60_000)
    step(400, begin=ids[0], end=ids[0])
    step(end=ids[0])
    assert step(release=grant["fence"])["released"]
    assert call("GET", "get", 200, query={"name": HOLD["name"]})["holders"][0]["released"]
    call("GET", "list", 200)


if __name__ == "__main__":
    check(sys.argv[1])
