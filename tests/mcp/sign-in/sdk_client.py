"""Signs in with the official Python SDK, and calls a tool with each line of its input. Usage: sdk_client.py URL"""

import asyncio
import sys

import httpx2
from mcp import Client
from mcp.client.oauth import BrowserAuth
from mcp.client.streamable_http import streamable_http_client


async def main() -> None:
    async with (
        httpx2.AsyncClient(auth=BrowserAuth("Python SDK"), timeout=60) as http,
        Client(streamable_http_client(sys.argv[1], http_client=http)) as client,
    ):
        while line := await asyncio.to_thread(sys.stdin.readline):
            print("result:", (await client.call_tool("wiki__echo", {"text": line.strip()})).content[0].text)


asyncio.run(main())
