"""Hooks of Schemathesis for TestAPIMatchesItsDocument, which sets the environment variables."""

import atexit
import ipaddress
import itertools
import json
import os
import re
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

import requests  # type: ignore
import schemathesis
from schemathesis.core.failures import AcceptedNegativeData
from schemathesis.core.parameters import ParameterLocation
from schemathesis.openapi.checks import RejectedPositiveData

SERVER = os.environ["SERVER_URL"]
AUTHORIZATION = "Bearer " + os.environ["ADMIN_TOKEN"]
EXAMPLES: dict[str, dict[str, Any]] = json.loads(os.environ["EXAMPLES"])  # by operation ID, then by parameter or "body"

# The rules that JSON Schema cannot express, as patterns for the detail of a 400. The document describes them in words.
RULES_BEYOND_THE_SCHEMA = re.compile("|".join([
    r"^(cursor|Last-Event-ID): is not the ",
    r"^since: is later than until",
    r"^inputs: inputs and all_inputs are mutually exclusive",
    r"^state: consumed inputs can be listed only for one run",
    r"^reason: is required, because",  # it has only white space, as Unicode defines it
    r"^wait: must be above 0 and at most 5m",
    r"^at: year \d+ is outside 1970 to 9999",
    r"which is longer than the maximum of 292 years$",
    r"whose date or time of day does not exist$",
    r"has the noncharacter U\+|is not UTF-8|has \d{3,} bytes",
    r"event: .*(has the control character U\+|contains a space)",  # unless the request replaces the attribute
]))

use_example = itertools.cycle([True, True, True, False])
statuses: defaultdict[str, Counter[int]] = defaultdict(Counter)  # by operation ID
atexit.register(lambda: Path("statuses.json").write_text(json.dumps(statuses)))


@schemathesis.hook
def before_load_schema(context: Any, raw_schema: dict[str, Any]) -> None:
    """Adds the names of the test's objects to the document as examples, so that requests get past the 404."""
    for item in raw_schema["paths"].values():
        shared = item.pop("parameters", [])
        for operation in item.values():
            examples = examples_of(operation["operationId"])
            operation["parameters"] = [dict(resolve(raw_schema, p)) for p in shared + operation.get("parameters", [])]
            for parameter in operation["parameters"]:
                if parameter["in"] == "path":
                    parameter["example"] = examples[parameter["name"]]
            if "body" in examples:
                operation["requestBody"]["content"]["application/json"]["example"] = examples["body"]

            if stream := operation["responses"]["200"]["content"].get("text/event-stream"):
                stream["itemSchema"] = event_schema(stream["x-event-data"])


def examples_of(operation: str) -> dict[str, Any]:
    return {**EXAMPLES["*"], **EXAMPLES.get(operation, {})}


def event_schema(data: dict[str, Any]) -> dict[str, Any]:
    """Describes a server-sent event as OpenAPI 3.2 does. In 3.1, a stream can only be described as one string."""
    content = {"anyOf": [data, {"$ref": "#/components/schemas/Position"}]}
    return {
        "type": "object",
        "required": ["event", "id", "data"],
        "properties": {"data": {"type": "string", "contentMediaType": "application/json", "contentSchema": content}},
    }


def resolve(document: dict[str, Any], parameter: dict[str, Any]) -> Any:
    if "$ref" not in parameter:
        return parameter
    return document["components"]["parameters"][parameter["$ref"].rpartition("/")[2]]


@schemathesis.hook
def before_call(context: Any, case: Any, kwargs: dict[str, Any]) -> None:
    # Random names only get 404, so three in four random requests go to the test's objects.
    if case.meta.phase.name == "fuzzing" and not case.meta.is_negative_at(ParameterLocation.PATH) and next(use_example):
        examples = examples_of(operation_id(case))
        case.path_parameters = {name: examples[name] for name in case.path_parameters}

    if operation_id(case) in ("followRun", "followChanges") and case.query.get("positions", "false") in ("false", False):
        case.query["positions"] = "true"  # the stream then starts with an event, after which it is closed
    if operation_id(case) in ("sendInput", "startRun"):
        reconcile_input(case)


def reconcile_input(case: Any) -> None:
    """Resolves conflicts between the parts of an input, which would otherwise get nearly every request refused."""
    query, headers = case.query, case.headers
    subject = getattr(case.meta.phase.data, "parameter", None)  # the parameter that this case varies

    if "in" in query and "at" in query:
        del query["in" if subject == "at" else "at"]
    if "wait" in query and subject != "wait":
        query["wait"] = "10ms"
    elif "wait" in query:  # the request would block until the input is due
        query.pop("in", None)
        query.pop("at", None)

    if case.media_type == "application/cloudevents-batch+json":
        query.pop("wait", None)
        headers.pop("Idempotency-Key", None)
    if "ce-specversion" in headers:
        headers["ce-specversion"] = "1.0"
        for name in ("ce-id", "ce-source", "ce-type"):
            headers[name] = headers.get(name) or "x"


@schemathesis.hook
def after_call(context: Any, case: Any, response: Any) -> None:
    if response.request.method == case.operation.method.upper():
        statuses[operation_id(case)][response.status_code] += 1


@schemathesis.hook
def filter_failure(context: Any, failure: Any, case: Any, response: Any) -> bool:
    """Reports whether a failure counts."""
    if isinstance(failure, RejectedPositiveData) and response.status_code == 400:
        return not RULES_BEYOND_THE_SCHEMA.search(response.json()["detail"])
    if isinstance(failure, AcceptedNegativeData) and isinstance(body := response.request.body, bytes) and body:
        return bool(body.rstrip(b"\0").strip(b" \t\r\n"))  # padding alone counts as an empty body
    return True


def operation_id(case: Any) -> str:
    return str(case.operation.definition.raw["operationId"])


client_addresses = (str(ipaddress.IPv4Address("127.1.0.1") + n) for n in itertools.count())
plain_send = requests.Session.send


def send(session: Any, request: Any, **options: Any) -> Any:
    """Sends each wrong token from a loopback address of its own. A single client would soon get only 429."""
    if not request.url.startswith(SERVER + "/"):
        raise ValueError(f"{request.url} is not on the server under test")
    if request.headers.get("Authorization") == AUTHORIZATION:
        return plain_send(session, request, **options)

    adapter = requests.adapters.HTTPAdapter()
    adapter.init_poolmanager(1, 1, source_address=(next(client_addresses), 0))
    with requests.Session() as other_client:
        other_client.mount(SERVER, adapter)
        return plain_send(other_client, request, **options)


setattr(requests.Session, "send", send)
