"""An error in a scenario names the file and the line. `#!` marks that line in these tests."""

import pytest

from tests.support.command import error_of

APP = "title: a\nservices:\n  app: {run: ./app}\n"
STEPS = "steps:\n  - exec: ./test\n"
YAML = [
    APP + STEPS + "  - exec: a: b #!",
    APP + STEPS + "setpu: a #!",
    APP + STEPS + "recovery: soon #!",
    APP + STEPS + "name: a/b #!",
    APP + STEPS + "workload: {keys: 0} #!",
    APP + STEPS + "  - exec: echo ${NOT_SET} #!",
    APP + STEPS + "  - exec: echo ( #!",
    APP + STEPS + "  - kill: leader #!",
    APP + STEPS + "  - stop: web #!",
    APP + STEPS + "  - {repeat: 2, kill: app} #!",
    APP + STEPS + "  - {repeat: 2000, sleep: 1s} #!",
    APP + STEPS + "  - repeat: 2\n    steps:\n    - sleep: 1s\n    - heal #!",
    APP + STEPS + "  - parallel:\n    - sleep: 1s\n    - - sleep: 1s\n      - heal #!",
    APP + STEPS + "repeat: 2000 #!",
    APP + STEPS + "repeat: 0 #!",
    APP + STEPS + "setup:\n  - ./prepare\n  - kill: app #!",
    APP + STEPS + "always:\n  - stop: web #!",
    APP + STEPS + "cluster:\n  settings:\n    engine: conclave\n    election-timeout: soon #!",
    APP + STEPS + "cluster: {nodes: 0} #!",
    APP + STEPS + "kubernetes:\n  bin: missing #!",
    APP + STEPS + "kubernetes: true\nignore:\n  - Secret\n  - a b c d #!",
    APP + "steps: [] #!",
    STEPS + APP + "  web: {} #!",
    STEPS + APP + "  web: {container: a} #!",
    STEPS + APP + "  web: {run: 'echo ('} #!",
    STEPS + APP + "  leader: {run: a} #!",
    STEPS + APP + "  web:\n    run: a\n    depends-on: db #!",
    STEPS + "services: #!\n  a: {run: a, depends_on: b}\n  b: {run: a, depends_on: a}",
    STEPS + "services: #!\n  a: {run: conclave kube exec fake-nodes --nodes x}",
    "steps: [heal] #!",
]
TOML_APP = 'services.app.run = """\n./app # "steps" ]\n"""\n# stop\n'
TOML = [
    TOML_APP + '[[steps]]\nstop = "app"\n[[steps]] #!\nstop = "web"',
    TOML_APP + '[[steps]]\nsleep = "1s"\n[[steps]]\n"sleep" = "soon" #!',
    TOML_APP + "steps = [\n  {exec = 'a,]'},\n  'heal', #!\n]",
    TOML_APP + '[[steps]]\nexec = "a"\n[[steps]]\nrepeat = 2\n[[steps.steps]] #!\nkill = "app"',
    TOML_APP + 'steps = [{exec = "web"}]\n[services.web] #!',
    TOML_APP + "steps = [ #!",
]
JSON = '{"services": {"app": {"run": "a"}},\n"steps": [\n{"exec": "a"},\n"heal" #!\n]}'


@pytest.mark.parametrize(
    ("name", "text"),
    [*(("a.yaml", it) for it in YAML), *(("a.toml", it) for it in TOML), ("a.json", JSON)],
)
def test_error_names_the_file_and_the_line(run, home, name, text):
    (home / name).write_text(text.replace("#!", ""))
    line = text.partition("#!")[0].count("\n") + 1

    result = run("--json", "explore", name)

    assert error_of(result)["message"].startswith(f"{name}:{line}: ")
    assert result.exit_code == 2


@pytest.mark.parametrize("command", ["explore", "drill validate"])
def test_value_of_a_variable_is_hidden_but_not_in_the_position(run, home, monkeypatch, command):
    monkeypatch.setenv("NAME", "bank")
    (home / "bank.yaml").write_text(STEPS + APP + "  bank: {run: '${NAME} ('}")

    message = error_of(run("--json", *command.split(), "bank.yaml"))["message"]

    assert message.startswith("bank.yaml:6: ")
    assert message.count("bank") == 1


@pytest.mark.parametrize(
    ("name", "hint"),
    [
        ("APP_PORT", "$APP_PORT without braces"),
        ("APP_2_ANNOUNCE_PG", "$APP_2_ANNOUNCE_PG without braces"),
        ("DB_PORT", "export DB_PORT"),
        ("MY_ETCDCTL_ENDPOINTS", "export MY_ETCDCTL_ENDPOINTS"),
    ],
)
def test_hint_tells_which_variables_conclave_sets(run, home, name, hint):
    (home / "a.yaml").write_text(f"{STEPS}  - exec: echo ${{{name}}}\n{APP}")

    assert hint in error_of(run("--json", "explore", "a.yaml"))["hint"]
