"""Checks the OpenAPI description against a node that runs with cache.yaml: check.py DESCRIPTION ADDRESS.

Every request and response must conform to the description, and every status that it lists must occur.
"""

import json
import sys
from dataclasses import dataclass, field

import requests
from openapi_core import Config, OpenAPI
from openapi_core.contrib.requests import RequestsOpenAPIRequest, RequestsOpenAPIResponse
from openapi_spec_validator import validate
from openapi_spec_validator.readers import read_from_filename

KEY, ALL_KEYS = "/v1/groups/{group}/keys/{key}", "/v1/groups/{group}/all-keys"
TAG, TAGS = "/v1/groups/{group}/tags/{tag}", "/v1/groups/{group}/tags"
PREFIX = "/v1/groups/{group}/prefixes/{prefix}"
OPERATION = "groupcache-operation"
LOAD_TOKEN = "groupcache-load-token"


@dataclass
class Call:
    """A request, and the status that the node must answer."""

    method: str
    group: str
    key: str | None
    status: int
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    path: str | None = None
    returns_token: bool = False


def reads(method: str) -> list[Call]:
    return [
        Call(method, "notes", "a", 200, {"groupcache-timeout-ms": "20000"}),
        Call(method, "notes", "a", 304, {"If-None-Match": "*"}),
        Call(method, "unknown", "a", 400),
        Call(method, "notes", "missing", 404),
        Call(method, "users", "a", 502),
        Call(method, "users", "a", 504, {"Cache-Control": "only-if-cached"}),
    ]


CALLS = [
    Call("put", "notes", "a", 204, {"Content-Type": "text/plain", "groupcache-ttl-ms": "600000"}, b"text"),
    *reads("get"),
    *reads("head"),
    Call("put", "unknown", "a", 400, body=b"text"),
    Call("put", "notes", "a", 412, {"If-None-Match": "*"}, b"text"),
    Call("put", "notes", "a", 413, body=b"x" * 2048),
    Call("post", "notes", "count", 200, {OPERATION: "add"}, b"5"),
    Call("post", "notes", "count", 200, {OPERATION: "take"}),
    Call("post", "notes", "b", 204, {OPERATION: "swap"}, b"text"),
    Call("post", "notes", "b", 204, {OPERATION: "expire", "groupcache-ttl-ms": "600000"}),
    Call("post", "users", "a", 400, {OPERATION: "take"}),
    Call("post", "notes", "missing", 404, {OPERATION: "take"}),
    Call("post", "notes", "a", 409, {OPERATION: "add"}, b"1"),
    Call("post", "notes", "a", 412, {OPERATION: "take", "If-Match": '"0000000000000000"'}),
    Call("post", "notes", "a", 413, {OPERATION: "swap"}, b"x" * 2048),
    Call("put", "locks", "a", 204, body=b"text"),
    Call("put", "locks", "b", 507, body=b"text"),
    Call("post", "locks", "b", 507, {OPERATION: "add"}, b"1"),
    Call("delete", "notes", "a", 412, {"If-Match": '"0000000000000000"'}),
    Call("delete", "notes", "a", 204),
    Call("delete", "users", "a", 204, {"groupcache-source-version": "7"}),
    Call("delete", "unknown", "a", 400),
    Call("delete", "notes", None, 204),
    Call("delete", "unknown", None, 400),
    Call("delete", "users", None, 403),
    Call("put", "users", "a", 204, {"Cache-Tag": "a, b"}, b"text"),
    Call("delete", "users", "a", 204, path=TAG),
    Call("delete", "notes", "a", 400, path=TAG),
    Call("delete", "users", None, 204, {"Surrogate-Key": "a b"}, path=TAGS),
    Call("delete", "users", None, 400, path=TAGS),
    Call("delete", "users", "a", 204, path=PREFIX),
    Call("delete", "notes", "a", 400, path=PREFIX),
    Call("get", "files", "a", 202, {"groupcache-load-ms": "60000"}),
    Call("post", "files", "b", 400, {OPERATION: "not-found"}, returns_token=True),
    Call("post", "files", "a", 204, {OPERATION: "loaded", "Cache-Tag": "a"}, b"text", returns_token=True),
    Call("post", "files", "a", 409, {OPERATION: "declined"}, returns_token=True),
    Call("get", "notes", "missing", 400, {"groupcache-load-ms": "60000"}),
    Call("get", "users", "missing", 502, {"groupcache-load-ms": "60000"}),
]


def check(api: OpenAPI, session: requests.Session, address: str, call: Call, tokens: list[str]) -> tuple[str, str, str]:
    """Makes the call; returns its path, method and status. Load tokens are collected in `tokens`."""
    path = call.path or (ALL_KEYS if call.key is None else KEY)
    headers = {"Content-Type": "application/octet-stream"} if call.body else {}
    if call.returns_token:
        headers[LOAD_TOKEN] = tokens[-1]
    url = f"http://{address}" + path.format(group=call.group, key=call.key, tag=call.key, prefix=call.key)
    request = requests.Request(call.method.upper(), url, headers | call.headers, data=call.body).prepare()
    response = session.send(request, timeout=60)
    if response.status_code != call.status:
        sys.exit(f"{call} was answered with {response.status_code}: {response.text}")
    if LOAD_TOKEN in response.headers:
        tokens.append(response.headers[LOAD_TOKEN])
    try:
        api.validate_request(RequestsOpenAPIRequest(request))
        api.validate_response(RequestsOpenAPIRequest(request), RequestsOpenAPIResponse(response))
    except Exception as error:
        raise RuntimeError(f"{call} does not conform to the description") from error
    return path, call.method, str(call.status)


def main(file: str, address: str) -> None:
    description, _ = read_from_filename(file)
    validate(description)
    config = Config(extra_media_type_deserializers={"application/problem+json": lambda body, **_: json.loads(body)})
    api = OpenAPI.from_dict({**description, "servers": [{"url": f"http://{address}"}]}, config=config)
    session = requests.Session()
    session.trust_env = False
    tokens: list[str] = []
    seen = {check(api, session, address, call, tokens) for call in CALLS}
    listed = {
        (path, method, status)
        for path, operations in description["paths"].items()
        for method, operation in operations.items()
        if method != "parameters"
        for status in operation["responses"]
        if status != "default"
    }
    if seen != listed:
        sys.exit(f"listed, but not seen: {sorted(listed - seen)}; seen, but not listed: {sorted(seen - listed)}")
    print(f"{len(CALLS)} calls conform to the description, and cover its {len(listed)} responses")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])
