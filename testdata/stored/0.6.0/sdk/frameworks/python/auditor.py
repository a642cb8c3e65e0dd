"""An MCP server with the tool audit, whose argument is the name of the calling run."""

import json
import sys

SCHEMA = {"type": "object", "properties": {"order": {"type": "string"}}}


def answer(method, params):
    if method == "initialize":
        info = {"capabilities": {"tools": {}}, "serverInfo": {"name": "auditor", "version": "1"}}
        return {"result": {"protocolVersion": params["protocolVersion"], **info}}
    if method == "tools/list":
        return {"result": {"tools": [{"name": "audit", "inputSchema": SCHEMA}]}}
    if method != "tools/call":
        return {"error": {"code": -32601, "message": "unknown method"}}

    with open("log", "a") as file:
        file.write(f"{params['arguments']['order']} audit\n")
    return {"result": {"content": [{"type": "text", "text": "audit ok"}]}}


for request in map(json.loads, sys.stdin):
    if "id" in request:
        reply = answer(request["method"], request.get("params"))
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **reply}), flush=True)
