"""The groups for authentication, users and TLS."""

import contextlib
import functools
import json
import ssl
import subprocess
from pathlib import Path
from typing import Any

from bench.survey.groups.members import restart
from bench.survey.meter import measure_command, running
from bench.survey.session import Pair, Survey

USERS_MAX = 20_000  # with short keys in their permissions, so many fit into the limit on the size of all users and roles
PROVISIONED_MAX = 1000


def make_certificates(survey: Survey) -> Path:
    """Returns a directory with NAME.crt, NAME.key and NAME.pub for the CA `ca`, the servers `ecdsa` and `rsa`, and the client `app`.
    `coracle cert` can't make RSA keys."""
    directory = survey.directory / "certificates"
    if directory.exists():
        return directory
    directory.mkdir()

    curve = "-newkey ec -pkeyopt ec_paramgen_curve:P-256"
    signed = "-CA ca.crt -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth"
    for name, options in {"ca": curve, "ecdsa": f"{curve} {signed}", "app": f"{curve} {signed}", "rsa": f"-newkey rsa:2048 {signed}"}.items():
        for command in (
            f"req -x509 -nodes -days 2 -subj /CN={name} -keyout {name}.key -out {name}.crt {options}",
            f"pkey -in {name}.key -pubout -out {name}.pub",
        ):
            subprocess.run(["openssl", *command.split()], check=True, capture_output=True, cwd=directory)
    return directory


def token_rows(survey: Survey, both: Pair, kind: str) -> None:
    """Also enables authentication."""
    user_count = 6
    for store in both:
        survey.parts(store, "enable", n=user_count)
    survey.compare(both, f"auth.{kind}.first-login", 1, "login", n=user_count)
    survey.beside(both, f"auth.{kind}.login-again", 1, "login", n=user_count, count=500, budget_ms=200)
    survey.interfaces(both, f"auth.{kind}.{{}}", 1, "values", "grpc gateway rest", n=1500, user="app", prefix=survey.prefix)


def auth(survey: Survey) -> None:
    """One member. The size is the number of permissions or users. The unit is one request."""
    with survey.pair(1) as both:
        token_rows(survey, both, "simple")
        basic: dict[str, Any] = {"via": "rest", "basic": 1, "user": "app", "prefix": survey.prefix}
        survey.beside(both, "auth.basic.{}.rest", 1, "values", n=1500, **basic)
        survey.beside(both, "auth.basic.new-connection.{}.rest", 1, "values", n=300, fresh=1, **basic)
        get = ["get", "/none", "--prefix", "--user=app:pw-app"]
        survey.beside_etcdctl(both, "auth.get", 1, get, get, times=5)
        for n in survey.sizes(10):
            survey.beside(both, "auth.{}", n, "permissions", n=n, user="root", prefix=f"{survey.prefix}{n}/")

    if survey.wants("auth.busy.first-login"):
        with survey.pair(1) as both, contextlib.ExitStack() as loops:
            for store in both:
                survey.parts(store, "enable", n=6)
            for _ in range(3):
                loops.enter_context(running(["sh", "-c", "while :; do :; done"]))
            survey.compare(both, "auth.busy.first-login", 1, "login", by="wall", n=6)

    if survey.wants("auth.jwt."):
        keys = make_certificates(survey)
        with survey.pair(1, [f"--auth-token=jwt,pub-key={keys}/rsa.pub,priv-key={keys}/rsa.key,sign-method=RS256"]) as both:
            token_rows(survey, both, "jwt")


def users(survey: Survey) -> None:
    """One member. The size is the number of users, each with its own role, and then of one user's roles. The unit is all of them."""
    # Each of etcd's additions takes longer than the one before, which makes it too slow for these sizes. So the floor is a second
    # Coracle that gets as many puts as the first gets requests.
    for n in sorted({survey.sizes(10, USERS_MAX)[-1], survey.sizes(200, USERS_MAX)[-1]}):
        with survey.attempt("users"), survey.started(survey.new_store(True), survey.new_store(True)) as (ours, floor):
            keys: dict[str, Any] = {"prefix": "/"}
            added = survey.load(ours, "users", profile=survey.profile("users.add", n), n=n, **keys)
            survey.record("users.add", n, added, survey.load(floor, "fill", n=4 * n, keys=n, batch=1, **keys), "own puts")
            survey.record("users.restart", n, restart(ours), restart(floor), "own puts")

            if survey.wants("users.roles."):
                survey.parts(ours, "enable", n=0)
                roles = survey.parts(ours, "roles", survey.profile("users.roles.{}", n), n=n, user="root", **keys)
                survey.record("users.roles.grant", n, roles["grant"], survey.load(floor, "fill", n=n, batch=1, **keys), "own puts")
                sorted_list = survey.load(floor, "list", sort="value", expect=n, **keys)  # to merge n permissions, a member sorts them
                survey.record("users.roles.first-read", n, roles["first-read"], sorted_list, "own sort")

    access = survey.directory / "access.json"
    for n in survey.sizes(3, PROVISIONED_MAX) if survey.wants("users.provision") else ():
        declared = [{"name": f"user{i}", "no_password": True, "permissions": [{"prefix": f"/{i}/", "access": "read"}]} for i in range(n)]
        access.write_text(json.dumps({"users": declared}))
        with survey.attempt("users.provision"), survey.pair(1) as both:
            on_coracle, on_etcd = (survey.coracle([store], ["provision", access, store.endpoints], writes=True) for store in both)
            survey.record("users.provision", n, on_coracle, on_etcd)


def tls(survey: Survey) -> None:
    """One member. The unit is one connection with one request, or one request."""
    keys = make_certificates(survey)
    context = ssl.create_default_context(cafile=keys / "ca.crt")
    context.load_cert_chain(keys / "app.crt", keys / "app.key")
    for kind, server in ("ecdsa", "ecdsa"), ("rsa", "rsa"), ("mutual", "ecdsa"):
        if not survey.wants(f"tls.{kind}."):
            continue
        flags = [f"--cert-file={keys}/{server}.crt", f"--key-file={keys}/{server}.key"]
        client: dict[str, Any] = {"ca": keys / "ca.crt"}
        if kind == "mutual":
            flags += ["--client-cert-auth", f"--trusted-ca-file={keys}/ca.crt"]
            client["cert"] = keys / "app"

        with survey.pair(1, flags, context) as both:
            survey.beside(both, f"tls.{kind}.handshake.http", 1, "fetch", path="/version", fresh=1, workers=4, budget_ms=200, **client)
            survey.beside(both, f"tls.{kind}.handshake.grpc", 1, "connect", **client)
            if kind == "mutual":
                for store in both:
                    survey.parts(store, "enable", n=0, **client)
                survey.beside(both, "tls.mutual.{}.grpc", 1, "values", n=1500, prefix=survey.prefix, **client)
                get = ["get", "/none", "--prefix", f"--cacert={keys}/ca.crt", f"--cert={keys}/app.crt", f"--key={keys}/app.key"]
                survey.beside_etcdctl(both, "tls.mutual.get", 1, get, get, times=10)

                file = keys / "app.context"
                pem = {"ca": "ca.crt", "certificate": "app.crt", "key": "app.key"}
                file.touch(0o600)
                file.write_text(json.dumps({"endpoints": both[0].address} | {field: (keys / name).read_text() for field, name in pem.items()}))
                survey.command([both[0]], "tls.mutual.context", 1, [*get[:3], f"--context={file}"], "own flags",
                               functools.partial(measure_command, [both[0]], [survey.programs.coracle, *get, both[0].endpoints], times=10), times=10)
