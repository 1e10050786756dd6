"""An HTTPS proxy that connects every host name to one loopback port: `tunnel.py LISTEN_PORT TARGET_PORT`.

List prices apply only at a provider's own host name, so the scripted provider has to respond under such a name.
"""

import asyncio
import sys

import links


async def serve(from_client: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
    await from_client.readuntil(b"\r\n\r\n")
    client.write(b"HTTP/1.1 200 OK\r\n\r\n")
    await links.serve(int(sys.argv[2]), 0, from_client, client)


async def main() -> None:
    server = await asyncio.start_server(serve, "127.0.0.1", int(sys.argv[1]))
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
