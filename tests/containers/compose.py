"""Part of `make containers`: docker-compose.yml run for real. A node restarts under load, and containers are made anew."""
import concurrent.futures
import os
import pathlib
import secrets
import shutil
import subprocess
import tempfile

from engine import ROOT, Engine, bases, call, gateway_image, say, until

PORTS = [8081, 8082, 8083]


def main() -> None:
    work = pathlib.Path(tempfile.mkdtemp(prefix="containers-"))
    engine = Engine(work)
    os.environ.setdefault("TOKLIGENCE_CLUSTER_ADMIN_KEY", f"adm_{secrets.token_hex(16)}")
    admin = engine.environment["TOKLIGENCE_CLUSTER_ADMIN_KEY"] = os.environ["TOKLIGENCE_CLUSTER_ADMIN_KEY"]
    for name in ["TOKLIGENCE_SEAL_KEY", "POSTGRES_PASSWORD", "REDIS_PASSWORD"]:
        engine.environment[name] = secrets.token_hex(32)
    services = ["certificates", "postgres", "redis", "n1", "n2", "n3"]
    try:
        say(f"with {engine.name}")
        gateway_image(engine, bases(engine))
        say("the image is built; all start")
        engine.up("up", "--detach", "--no-build", *services)
        ready = lambda: all(call(port, "/health/ready")[0] == 200 for port in PORTS)
        say(f"three nodes are ready after {until('all nodes are ready', ready, 60):.0f} s")
        status, made = call(PORTS[0], "/api/v1/admin/keys", admin, {"name": "containers"})
        assert status in (200, 201), status
        chat = {"model": "loopback", "messages": [{"role": "user", "content": "hello"}]}
        serves = lambda port: call(port, "/v1/chat/completions", made["key"], chat)[0] == 200
        assert all(serves(port) for port in PORTS), "a key of one node does not serve on all"
        say("a key made on one node serves on all")
        with concurrent.futures.ThreadPoolExecutor(8) as clients:
            # A client goes to the next node when one does not take its connection.
            ask = lambda number: any(serves(PORTS[(number + turn) % 3]) for turn in range(3))
            restarted = clients.submit(engine.up, "restart", "n2")
            answers = []
            while not restarted.done() or len(answers) < 300:
                answers += clients.map(ask, range(16))
            restarted.result()
        assert all(answers), f"{answers.count(False)} of {len(answers)} requests were lost"
        say(f"n2 restarted under load: {len(answers)} of {len(answers)} requests were served")
        until("n2 is back", ready, 60)
        engine.up("down")
        engine.up("up", "--detach", "--no-build", *services)
        until("all are ready again", ready, 60)
        assert all(serves(port) for port in PORTS), "the key did not outlive its containers"
        say("containers were made anew; their volumes have kept everything")
    except BaseException:
        for node in ["n1", "n2", "n3"]:
            subprocess.run([*engine.compose, "logs", "--tail", "5", node], env=engine.environment, cwd=ROOT, check=False)
        raise
    finally:
        subprocess.run([*engine.compose, "down", "--volumes"], env=engine.environment, cwd=ROOT, check=False,
                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        shutil.rmtree(work, ignore_errors=True)


main()
