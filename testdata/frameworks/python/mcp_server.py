"""An MCP server that appends its actions to the file DIRECTORY/actions. It exits if DIRECTORY/down exists."""

import fcntl
import json
import os
import sys
import time
from pathlib import Path

HOME = Path(sys.argv[1])
SCHEMA = {"type": "object", "properties": {"order": {"type": "string"}}}
ERRORS = {"declined": "declined", "hidden": "Error executing tool pay", "proxy": "MCP error -32001: Request timed out"}
ERRORS["output"] = "MCP error -32602: Output validation error: Invalid structured content for tool pay: receipt is null"


def call(params):
    how = params["arguments"].get("order")
    with (HOME / "actions").open("a") as file:
        print(params["name"], os.getpid(), params.get("_meta", {}).get("user", "-"), file=file)

    if how == "slow":
        fcntl.flock(os.open(HOME / "actions", os.O_RDONLY), fcntl.LOCK_EX)  # shows that the process is alive
        time.sleep(300)
    if how in ("crash", "slow"):
        os._exit(1)
    if how in ("invalid", "internal"):
        return {"error": {"code": -32602 if how == "invalid" else -32603, "message": how}}
    if how == "output_code":
        return {"error": {"code": -32602, "message": 'validating tool output: validating root: type: has type "null"'}}
    if how == "image":
        return {"result": {"content": [{"type": "image", "data": "//4=", "mimeType": "image/png"}]}}
    text = ERRORS.get(how, f"done: {params['name']}")
    return {"result": {"content": [{"type": "text", "text": text}], "isError": how in ERRORS}}


def answer(method, params):
    if method == "initialize":
        info = {
            "capabilities": {"tools": {}},
            "serverInfo": {"name": "bank", "version": "1"},
            "instructions": "be exact",
        }
        return {"result": {"protocolVersion": params["protocolVersion"], **info}}
    if method == "tools/list":
        return {"result": {"tools": [{"name": name, "inputSchema": SCHEMA} for name in ("look", "pay", "refund")]}}
    return call(params) if method == "tools/call" else {"error": {"code": -32601, "message": "unknown method"}}


for request in map(json.loads, sys.stdin):
    if (HOME / "down").exists():
        break
    if "id" in request:
        reply = answer(request["method"], request.get("params"))
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **reply}), flush=True)
