"""client.py CONFIGURATION MODE CALLS: calls tools through the official client, and prints the results as JSON.

CONFIGURATION is a file that `ctl mcp setup` has printed. CALLS is a file with a JSON list of names and arguments.
"""

import asyncio
import json
import os
import sys
from pathlib import Path

from mcp import Client, StdioServerParameters


async def main(configuration: str, mode: str, calls: str) -> None:
    server = json.loads(Path(configuration).read_text())["mcpServers"]["wherry"]
    # The environment selects an admin's socket, which the server must ignore.
    async with Client(StdioServerParameters(**server, env=dict(os.environ)), mode=mode) as client:
        tools = [tool.name for tool in (await client.list_tools()).tools]
        results = []
        for name, arguments in json.loads(Path(calls).read_text()):
            result = await client.call_tool(name, arguments)
            results.append({"is_error": result.is_error, "text": result.content[0].text})
        print(json.dumps({"version": client.protocol_version, "tools": tools, "results": results}))


asyncio.run(main(*sys.argv[1:]))
