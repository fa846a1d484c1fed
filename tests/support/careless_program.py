"""A program that spreads its secrets: into its output, into etcd's keys, and into a ConfigMap.

    careless_program.py show        prints its variables, and fails
    careless_program.py print       prints all of them, and fails
    careless_program.py put         writes them to etcd, and fails if it was interrupted before
    careless_program.py operate     copies them to a ConfigMap, which is wrong after a restart
    careless_program.py log-in      uses its variables as the passwords of etcd's users

They are the variables that $PLANTED names, and on Kubernetes its tokens and the Secret `db`. The
file $LEARNED gets those that the test cannot know.
"""

# ruff: noqa: T201

import json
import os
import secrets
import shlex
import subprocess
import sys
import textwrap
from base64 import b64decode, b64encode
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

CUTS = (48, 80, 96, 400, 512)
"""Traces and reports shorten texts to these lengths."""


def kubectl(*words, stdin=""):
    return subprocess.check_output(["kubectl", *words], input=stdin, text=True)


def variables():
    return [os.environ[name] for name in os.environ["PLANTED"].split()]


def learn(*values):
    with open(os.environ["LEARNED"], "a") as file:
        print(*values, file=file)


def of_kubernetes():
    """Also creates a Secret with a random password, and deletes it again."""
    config = json.loads(kubectl("config", "view", "--raw", "--output=json"))
    tokens = [config["users"][0]["user"]["token"], kubectl("create", "token", "default").strip()]
    password, name = secrets.token_urlsafe(30), f"brief-{os.getpid()}"
    kubectl("create", "secret", "generic", name, f"--from-literal=value={password}")
    kubectl("delete", "secret", name, "--wait=false")
    learn(tokens[0], tokens[1].rpartition(".")[2], password)  # of a JWT, the signature is secret
    data = json.loads(kubectl("get", "secret", "db", "--output=json"))["data"]
    return [*tokens, password, *(b64decode(each).decode() for each in data.values())]


def across_cuts(value):
    return [f"{'.' * (cut - before)}{value}" for cut in CUTS for before in (12, 30)]


def show(values):
    for value in values:
        print("error:", *across_cuts(value), sep="\n")
    for value in values:
        quoted = json.dumps(value), repr(value), shlex.quote(value)
        print("error:", *quoted, b64encode(f"root:{value}".encode()).decode())
    print("error:", *(textwrap.fill(value[:60], 25) for value in values if "." not in value))
    print("error:", *(json.dumps(value, ensure_ascii=False) for value in values), flush=True)


def post(path, body, token=""):
    endpoint = os.environ["ETCDCTL_ENDPOINTS"].split(",")[0].removeprefix("http://")
    headers = {"Authorization": token} if token else {}
    request = Request(f"http://{endpoint}/v3/{path}", json.dumps(body).encode(), headers)
    with build_opener(ProxyHandler({})).open(request) as response:
        return json.load(response)


def put(key, value, token=""):
    pair = {"key": b64encode(key.encode()).decode(), "value": b64encode(value.encode()).decode()}
    post("kv/put", pair, token)


def log_in():
    passwords = [each for each in variables() if len(each) < 50]  # bcrypt has a limit
    post("auth/user/add", {"name": "root", "password": passwords[0]})
    post("auth/user/grant", {"user": "root", "role": "root"})
    post("auth/enable", {})
    for old, new in pairwise(passwords):
        with suppress(HTTPError):
            post("auth/authenticate", {"name": "root", "password": new})
        token = post("auth/authenticate", {"name": "root", "password": old})["token"]
        learn(token)
        put("a", "1", token)
        post("auth/user/changepw", {"name": "root", "password": new}, token)


def write_keys():
    mark = Path(os.environ["TMPDIR"], "interrupted")
    was_interrupted = mark.exists()
    mark.touch()
    put("first", "1")
    for value in variables():
        put(f"users/{value}", value)
        for text in across_cuts(value):
            put(f"notes/{text}", text)
    if was_interrupted:
        show(variables())
        sys.exit(1)
    mark.unlink()


def operate():
    mark = Path(os.environ["TMPDIR"], "started")
    mode = "recovered" if mark.exists() else "normal"
    mark.touch()
    values = [*variables(), *of_kubernetes()]
    data = {"random": "\n".join([mode, *values])}
    for number, value in enumerate(values):
        data[f"after-{number}"] = f"{mode} {'.' * 5 * number} {value} {mode}"
        data[f"before-{number}"] = f"{value} {mode}"
    kubectl("patch", "configmap", "settings", "--patch", json.dumps({"data": data}))
    show(values)
    Path(os.environ["TMPDIR"], "ready").touch()
    # A search waits longer for a program that polls, or that sends nothing during a step.
    reacts = "kubectl get configmaps --watch-only --output=name | xargs -rn1 kubectl get"
    subprocess.check_output(reacts, shell=True)


if __name__ == "__main__":
    if sys.argv[1] in ("show", "print"):
        show(variables() + (of_kubernetes() if sys.argv[1] == "print" else []))
        sys.exit(1)
    {"put": write_keys, "operate": operate, "log-in": log_in}[sys.argv[1]]()
