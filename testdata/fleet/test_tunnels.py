"""Tests what the guide's tunnels allow, and that they come back. Run it with: .ci/run tunnels"""

import re
import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from fleet import FOLD_DB, REFERENCE, SERVER, Fleet, blocks, follow, names_of
from machines import Machine, eventually

SSH = "runuser -u tunnel -- ssh -o BatchMode=yes -o ExitOnForwardFailure=yes tunnel@fleet.example.com"
HOLD = """--json '{"value": "OPEN", "duration": "5m"}'"""
VALVE = "https://gw-1.example.net/v1/tenants/default/agents/valve/runs/valve-2/inputs?type=hold"


@contextmanager
def second_connection(gateway: Machine, options: str) -> Iterator[None]:
    gateway.run(f"rm -f /tmp/ssh.log; {SSH} -fNM -S /tmp/control -E /tmp/ssh.log {options} >/dev/null 2>&1")
    try:
        yield
    finally:
        gateway.run(f"{SSH} -S /tmp/control -O exit")


def await_log(gateway: Machine, text: str, offset: int) -> None:
    eventually(lambda: text in gateway.services["tunnel"].log()[offset:])


# What is published


def test_only_ssh_https_and_the_broker_are_public(fleet: Fleet) -> None:
    eventually(lambda: {"127.0.0.1:9090", "127.0.0.1:9093", "127.0.0.1:20001"} <= fleet.server.listeners())
    public = {address for address in fleet.server.listeners() if not address.startswith("127.0.0.1:")}
    assert {address.rpartition(":")[2] for address in public} == {"22", "80", "443", "1883"}

    for gateway in fleet.gateways:
        assert "Connection refused" in fleet.server.attempt(f"ssh {gateway.address} true").stderr


@pytest.mark.parametrize("host", ["fleet.example.com", "gw-1.example.net"])
def test_metrics_and_health_are_not_published(fleet: Fleet, host: str) -> None:
    for path in ("/metrics", "//metrics", "/%6detrics", "/runs/../metrics", "/readyz", "/readyz?verbose"):
        assert fleet.request(f"https://{host}{path}") == (404, ""), path
    assert fleet.request(f"https://{host}/")[0] == 401
    assert fleet.request(f"http://{host}/login")[0] == 308


def test_input_needs_the_token_of_its_gateway(fleet: Fleet) -> None:
    own, other = (gateway.read("/etc/postrider/token").strip() for gateway in fleet.gateways)
    assert fleet.request(VALVE, HOLD)[0] == 401
    assert fleet.request(VALVE, f"{HOLD} -H 'Host: gw-1.example.net' -u :{other}")[0] == 401

    # The ID has a slash, which the proxy must leave encoded.
    release = VALVE.replace("hold", "release")
    assert fleet.request(release, f"--json null -u :{own} -H 'Idempotency-Key: a/b'")[0] == 202
    assert fleet.request(VALVE.replace("?type=hold", "/a%2Fb"), f"-u :{own}")[0] == 200


def test_input_is_refused_if_the_gateway_has_no_input_token(fleet: Fleet) -> None:
    gateway, file = fleet.gateways[0], "/etc/postrider/node.env"

    def restart(settings: str) -> None:
        gateway.write(file, settings, mode=gateway.path(file).stat().st_mode)
        gateway.run("systemctl restart postrider")
        fleet.await_tunnels()

    original = gateway.read(file)
    changed, removed = re.subn(r"(?m)^POSTRIDER_TOKEN_FILE=.*\n", "", original)
    assert removed == 1

    restart(changed)
    try:
        assert fleet.request(VALVE, HOLD)[0] == 401
    finally:
        restart(original)


# What a gateway's key allows


def test_key_listens_only_on_its_own_ports(fleet: Fleet) -> None:
    fleet.gateways[1].systemctl("stop tunnel")
    eventually(lambda: "127.0.0.1:20002" not in fleet.server.listeners())

    for address in ("127.0.0.1:20002", "20002", "127.0.0.1:22002", "[::1]:20001", "0.0.0.0:30000", "0", "/tmp/a.sock"):
        result = fleet.gateways[0].attempt(f"timeout 20 {SSH} -N -R '{address}:127.0.0.1:8420'")
        assert (result.returncode, "remote port forwarding failed" in result.stderr) == (255, True), address

    fleet.gateways[1].systemctl("restart tunnel")
    fleet.await_tunnels()


@pytest.mark.parametrize("port", [20002, 22002, 8422, 9090, 9093, 2019])
def test_key_opens_no_connection_from_the_server(fleet: Fleet, port: int) -> None:
    gateway = fleet.gateways[0]
    eventually(lambda: f"127.0.0.1:{port}" in fleet.server.listeners())

    with second_connection(gateway, f"-L 7001:127.0.0.1:{port} -D 7002"):
        assert not gateway.attempt("curl -si -m 10 --http0.9 http://127.0.0.1:7001/").stdout
        assert not gateway.attempt(f"curl -si -m 10 --http0.9 --socks5 127.0.0.1:7002 http://127.0.0.1:{port}/").stdout
        eventually(lambda: gateway.read("/tmp/ssh.log").count("administratively prohibited") == 2)

    assert gateway.attempt(f"curl -s -m 10 http://{SERVER}:{port}/").returncode == 7  # the connection is refused


def test_key_reaches_no_unix_socket(fleet: Fleet) -> None:
    gateway, path = fleet.gateways[0], fleet.server.path("/tmp/open.sock")
    with socket.socket(socket.AF_UNIX) as listener, second_connection(gateway, "-L 7001:/tmp/open.sock"):
        listener.bind(str(path))
        listener.listen()
        listener.setblocking(False)
        path.chmod(0o777)

        gateway.attempt("curl -s -m 10 http://127.0.0.1:7001/")
        with pytest.raises(BlockingIOError):
            listener.accept()
        eventually(lambda: "open failed" in gateway.read("/tmp/ssh.log"))


@pytest.mark.parametrize("session", ["-tt", "id", "-s sftp"])
def test_key_opens_no_session(fleet: Fleet, session: str) -> None:
    result = fleet.gateways[0].attempt(f"{SSH} {session}")
    assert (result.returncode, result.stdout, "open failed" in result.stderr) == (255, "", True)


def test_key_may_create_no_network_device(fleet: Fleet) -> None:
    assert "permittunnel no" in fleet.server.run("sshd -T -C user=tunnel").splitlines()


def test_app_cannot_read_the_key(fleet: Fleet) -> None:
    assert (
        "Permission denied" in fleet.gateways[0].attempt("runuser -u postrider -- cat ~tunnel/.ssh/id_ed25519").stderr
    )


# Recovery


def test_unit_is_valid_and_never_gives_up(fleet: Fleet) -> None:
    gateway = fleet.gateways[0]
    assert (
        gateway.run("systemd-analyze verify /etc/systemd/system/tunnel.service 2>&1") == ""
    )  # it warns of a misplaced key
    assert gateway.services["tunnel"].settings("StartLimitIntervalSec") == ["0"]
    assert gateway.services["tunnel"].settings("WantedBy") == ["multi-user.target"]


def test_tunnel_returns_after_a_dead_link(fleet: Fleet) -> None:
    gateway = fleet.gateways[0]
    offset = len(gateway.services["tunnel"].log())

    gateway.plug(False)
    await_log(gateway, "not responding", offset)
    await_log(gateway, "connect to host", offset)
    assert not fleet.reaches(gateway)

    gateway.plug(True)
    fleet.await_tunnels()


@pytest.mark.parametrize("busy", [False, True], ids=["idle", "busy"])
def test_tunnel_returns_after_a_stale_listener(fleet: Fleet, busy: bool) -> None:
    gateway = fleet.gateways[0]
    offset = len(gateway.services["tunnel"].log())

    # A router forgets the connection, so the server never learns that the gateway has closed it.
    port = gateway.run("ss -Htn state established dport = :22 dst " + SERVER).split()[2].rpartition(":")[2]
    gateway.run(f"iptables -A OUTPUT -p tcp --sport {port} -j DROP; iptables -A INPUT -p tcp --dport {port} -j DROP")

    def server_has_noticed() -> bool:
        if busy:
            fleet.reaches(gateway)
        return not fleet.server.run(f"ss -Htn state established dst {gateway.address}:{port}")

    eventually(server_has_noticed)
    assert "remote port forwarding failed" in gateway.services["tunnel"].log()[offset:]
    fleet.await_tunnels()


def test_tunnel_returns_after_a_server_reboot(fleet: Fleet) -> None:
    offset = len(fleet.gateways[0].services["tunnel"].log())

    # The connections end while the link is down, like those of a server that loses power.
    fleet.server.plug(False)
    fleet.server.systemctl("stop ssh caddy")
    fleet.end_connections()
    await_log(fleet.gateways[0], "connect to host", offset)

    fleet.server.plug(True)
    await_log(fleet.gateways[0], "Connection refused", offset)
    fleet.server.systemctl("restart ssh caddy")
    fleet.await_tunnels()


def test_tunnel_refuses_another_host_key(fleet: Fleet) -> None:
    gateway, key = fleet.gateways[0], "/etc/ssh/ssh_host_ed25519_key"
    offset = len(gateway.services["tunnel"].log())

    fleet.server.run(f"mkdir old; mv {key}* old; ssh-keygen -q -t ed25519 -N '' -f {key}; systemctl restart ssh")
    gateway.systemctl("restart tunnel")
    await_log(gateway, "Host key verification failed", offset)
    assert not fleet.reaches(gateway)

    fleet.server.run("mv old/* /etc/ssh; rmdir old; systemctl restart ssh")
    fleet.await_tunnels()


def test_stolen_gateway_is_locked_out(fleet: Fleet) -> None:
    other, stolen = fleet.gateways
    offset = len(stolen.services["tunnel"].log())
    saved = {file: fleet.server.read(file) for file in ("/etc/ssh/tunnel_keys", "/etc/mosquitto/passwords")}
    eventually(lambda: fleet.node(stolen.name).get("status") == "online")

    follow(fleet.server, blocks("Lock a gateway out", REFERENCE), names_of(stolen))
    fleet.end_connections()

    await_log(stolen, "Permission denied", offset)
    eventually(lambda: fleet.reaches(other))
    assert not fleet.reaches(stolen)
    eventually(lambda: "not authorized" in stolen.services["postrider"].log().lower())
    eventually(lambda: fleet.server.attempt(f"postrider fold retire {stolen.name} {FOLD_DB}").returncode == 0)

    for file, text in saved.items():
        fleet.server.path(file).write_text(text)
    fleet.server.systemctl("restart mosquitto")
    fleet.await_tunnels()
