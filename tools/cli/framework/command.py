"""The base classes of all commands: common options, help in sections, lazy imports, and error
handling.

`Command` is a click command with the common options, which may stand before or after its name:
`conclave --json status`, `conclave status --json`. `Root` is the program `conclave`. It imports the
module of a command when that command runs, and turns each way to end into an exit code.
"""

from __future__ import annotations

import importlib
import os
import re
import sys
from typing import TYPE_CHECKING, Any, TypeVar

import click
from click.shell_completion import shell_complete

from conclave.cluster.model.errors import NotExact
from conclave.cluster.model.hints import Hint
from conclave.tools.cli.framework.chosen_cluster import DEFAULT, checked_name
from conclave.tools.cli.framework.completion import complete_cluster
from conclave.tools.cli.framework.errors import (
    PROGRAM,
    exit_code_after,
    failure_behind,
    usage_failure,
)
from conclave.tools.cli.framework.exit import Exit, Failure, UsageMistake
from conclave.tools.cli.framework.session import QUIET, Session
from conclave.tools.cli.framework.settings import (
    OnMistake,
    Settings,
    file_with,
    load_settings,
    named_by_parameter,
    settings_paths,
    table_in,
    working_directory,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

    Sections = Mapping[str, Sequence[str]]
    """Headings of `--help`, each with the names of its options or commands, in order."""


Function = TypeVar("Function", bound="Callable[..., Any]")
COMMANDS = "conclave.tools.cli.commands"
COMPLETE_VARIABLE = "_CONCLAVE_COMPLETE"
BUILDERS = frozenset({"up", "run", "drill", "bench", "mirror"})
"""Commands that create what the settings files describe. A mistake in a setting makes them fail.
Other commands ignore the setting, and warn."""
LOWER_BOUND = re.compile(r"; x>=\d+(?=\])|\s*\[x>=\d+\]")
CONTEXT_SETTINGS: dict[str, Any] = {"help_option_names": ["-h", "--help"], "max_content_width": 100}


def stored(name: str) -> Callable[[click.Context, click.Parameter, Any], None]:
    """A callback that stores an option in the session, if it was given."""

    def store(ctx: click.Context, _: click.Parameter, value: Any) -> None:
        if value not in (None, False, 0):
            setattr(ctx.ensure_object(Session), name, value)

    return store


def store_quiet(ctx: click.Context, _: click.Parameter, value: bool) -> None:
    """Store `-q` as the lowest verbosity."""
    if value:
        ctx.ensure_object(Session).verbosity = QUIET


def common_options() -> list[click.Option]:
    """New instances of the options that all commands have."""
    shared: dict[str, Any] = {"expose_value": False}
    return [
        click.Option(
            ["-c", "--cluster"],
            metavar="NAME",
            callback=stored("cluster"),
            shell_complete=complete_cluster,
            help="Cluster name.  [default: the only running cluster, otherwise 'default']",
            **shared,
        ),
        click.Option(
            ["--json"],
            is_flag=True,
            default=None,
            callback=stored("json"),
            help="Print results as JSON on stdout, and errors as JSON on stderr.",
            **shared,
        ),
        click.Option(
            ["--color", "colour"],
            type=click.Choice(["auto", "always", "never"]),
            callback=stored("colour"),
            help="When to use color; auto respects NO_COLOR and FORCE_COLOR.  [default: auto]",
            **shared,
        ),
        click.Option(
            ["-v", "--verbose"],
            count=True,
            callback=stored("verbosity"),
            help="Print more detail; -vv also prints tracebacks.",
            **shared,
        ),
        click.Option(
            ["-q", "--quiet"],
            is_flag=True,
            is_eager=True,  # before callbacks of other options print something
            callback=store_quiet,
            help="Hide progress and success messages.",
            **shared,
        ),
    ]


def option_name(parameter: click.Parameter) -> str:
    """The name of a parameter for users: its long option without the leading dashes.

    Several flags can set one parameter, such as --disk-full and --disk-error. It keeps its own
    name.
    """
    is_choice = (
        isinstance(parameter, click.Option) and parameter.is_flag and not parameter.is_bool_flag
    )
    return str(parameter.name) if is_choice else max(parameter.opts, key=len).lstrip("-")


def option_group(*decorators: Callable[[Any], Any]) -> Callable[[Function], Function]:
    """One decorator for several parameters, which `--help` shows in this order."""

    def decorate(function: Function) -> Function:
        for decorator in reversed(decorators):
            function = decorator(function)
        return function

    return decorate


def help_rows(parameters: Iterable[click.Parameter], ctx: click.Context) -> list[tuple[str, str]]:
    """Names and descriptions of options, without lower bounds such as `[x>=1]`."""
    records = [each.get_help_record(ctx) for each in parameters if isinstance(each, click.Option)]
    return [
        (name.replace("INTEGER RANGE", "N").replace("FLOAT RANGE", "X"), LOWER_BOUND.sub("", text))
        for name, text in filter(None, records)
    ]


def by_section(names: Collection[str], first: str, sections: Sections) -> dict[str, list[str]]:
    """Group names by heading. Names in no section come first. Empty sections are left out."""
    placed = {name for members in sections.values() for name in members}
    groups = {first: [name for name in names if name not in placed]}
    for title, members in sections.items():
        groups[title] = [name for name in members if name in names]
    return {title: members for title, members in groups.items() if members}


def write_commands(
    group: click.Group, sections: Sections, ctx: click.Context, formatter: click.HelpFormatter
) -> None:
    """Print the commands of a group under their headings."""
    for title, names in sections.items():
        found = [(name, group.get_command(ctx, name)) for name in names]
        with formatter.section(title):
            formatter.write_dl(
                [(n, c.get_short_help_str(80)) for n, c in found if c is not None and not c.hidden]
            )


class Settable(click.Command):
    """A command whose options have variables: CONCLAVE_WAIT_FOR for `conclave wait --for`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Name the variables after the options. Click would name them after the parameters."""
        prefix = ctx.auto_envvar_prefix
        for option in self.params:
            if isinstance(option, click.Option):
                name = option_name(option).replace("-", "_").upper()
                option.envvar = f"{prefix}_{name}" if prefix else None
                option.allow_from_autoenv = False
        return super().parse_args(ctx, args)


class Command(Settable):
    """A command with the common options, and its table of the settings files as defaults.

    `sections` maps headings of `--help` to long options without the leading dashes. All other
    options come first, under "Options".
    """

    def __init__(self, *args: Any, sections: Sections | None = None, **kwargs: Any) -> None:
        kwargs.setdefault("context_settings", CONTEXT_SETTINGS)
        super().__init__(*args, **kwargs)
        self.sections = sections or {}
        self.own = len(self.params)
        self.params += common_options()

    def get_help_option_names(self, ctx: click.Context) -> list[str]:
        """The same in every context, because click keeps the option that it builds first."""
        return list(CONTEXT_SETTINGS["help_option_names"])

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command."""
        try:
            return super().invoke(ctx)
        except UsageMistake as mistake:
            raise click.UsageError(str(mistake), ctx) from mistake
        except (NotExact, Failure) as error:
            session = ctx.ensure_object(Session)
            if (failure := failure_behind(error, session)).socket_code != NotExact.code:
                raise
            from conclave.tools.cli.framework.candidates import add_commands

            add_commands(failure, ctx, session)
            if failure is error:
                raise
            raise failure from error

    def option_sections(self) -> dict[str, list[click.Parameter]]:
        """The command's own options by heading, in the order of `--help`."""
        options = {
            max(each.opts, key=len).lstrip("-"): each
            for each in self.params[: self.own]
            if isinstance(each, click.Option)
        }
        sections = by_section(options, "Options", self.sections)
        return {title: [options[name] for name in names] for title, names in sections.items()}

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Print the command's own options, then the common ones."""
        help_option = self.get_help_option(ctx)
        common = [*self.params[self.own :], *([help_option] if help_option else [])]
        for title, options in (*self.option_sections().items(), ("Global options", common)):
            if rows := help_rows(options, ctx):
                with formatter.section(title):
                    formatter.write_dl(rows)

    def make_context(
        self,
        info_name: str | None,
        args: list[str],
        parent: click.Context | None = None,
        **extra: Any,
    ) -> click.Context:
        """Parse the arguments, with the command's table of the settings files as defaults."""
        session = session_of(parent)
        table = table_of(parent, info_name, session.ignore_setting)
        defaults = defaults_from(table, self.params, f"table [{info_name}]", session.ignore_setting)
        builds = is_builder(parent, info_name)
        if builds:
            session.require_settings()
        session.print_notices()
        try:
            given = list(args)  # click removes the arguments that it has read
            return super().make_context(info_name, given, parent, default_map=defaults, **extra)
        except click.UsageError as error:
            if builds or not defaults:
                raise
            context = super().make_context(info_name, args, parent, default_map={}, **extra)
            session.ignore_setting(usage_failure(error))
            return context


class UnknownCommand(click.UsageError):
    """A group has no command of this name."""

    def __init__(self, name: str, ctx: click.Context) -> None:
        typed = name if ctx.parent is None else f"{ctx.info_name} {name}"
        super().__init__(f"unknown command {typed!r}", ctx)


class Group(click.Group):
    """A command with subcommands, among them `help [COMMAND]`."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command that the first argument names."""
        if args and not args[0].startswith("-") and not ctx.resilient_parsing:
            if args[0] == "help":
                session_of(ctx).line(help_of(ctx, args[1:]))
                ctx.exit()
            if self.get_command(ctx, args[0]) is None:
                raise UnknownCommand(args[0], ctx)
        return super().resolve_command(ctx, args)


def help_of(ctx: click.Context, words: Sequence[str]) -> str:
    """The help of the command that the first words name. Its arguments are ignored."""
    for word in words:
        if not isinstance(ctx.command, click.Group) or word.startswith("-") or word == "help":
            break
        command = ctx.command.get_command(ctx, word)
        if command is None:
            raise UnknownCommand(word, ctx)
        ctx = click.Context(command, ctx, word, **command.context_settings)
    return ctx.get_help()


class CommandGroup(Group):
    """A command with subcommands, such as `kv`.

    `sections` maps headings of `--help` to subcommands. All others come first, under "Commands".
    """

    command_class = Command

    def __init__(self, *args: Any, sections: Sections | None = None, **kwargs: Any) -> None:
        kwargs.setdefault("context_settings", CONTEXT_SETTINGS)
        kwargs.setdefault("no_args_is_help", False)  # click would raise the help as an error
        super().__init__(*args, **kwargs)
        self.sections = sections or {}

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Print the subcommands by section."""
        sections = by_section(self.list_commands(ctx), "Commands", self.sections)
        write_commands(self, sections, ctx, formatter)

    def make_context(
        self,
        info_name: str | None,
        args: list[str],
        parent: click.Context | None = None,
        **extra: Any,
    ) -> click.Context:
        """Check the names of tables in the settings files, then parse the arguments."""
        names = {name: name for name in self.commands}
        session = session_of(parent)
        table = table_of(parent, info_name, session.ignore_setting)
        named_by_parameter(table, names, f"table [{info_name}]", session.ignore_setting)
        return super().make_context(info_name, args, parent, **extra)


class Root(Settable, Group):
    """The program `conclave`.

    `sections` maps headings to commands and their summaries. The command NAME is `NAME_command`
    in `commands/NAME.py`, or in the module that `modules` has for it.
    """

    def __init__(
        self,
        sections: Mapping[str, Mapping[str, str]],
        modules: Mapping[str, str],
        **kwargs: Any,
    ) -> None:
        kwargs.setdefault("context_settings", CONTEXT_SETTINGS)
        super().__init__(**kwargs)
        self.params += common_options()
        self.sections = sections
        self.modules = modules
        self.summaries = {name: text for rows in sections.values() for name, text in rows.items()}
        self.names = list(self.summaries)

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The commands in the order of `--help`."""
        return self.names

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import a command."""
        if cmd_name not in self.names:
            return None
        module = importlib.import_module(f"{COMMANDS}.{self.modules.get(cmd_name, cmd_name)}")
        command: click.Command = getattr(module, f"{cmd_name}_command")
        command.short_help = self.summaries[cmd_name]
        return command

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Print the description as the first line, before the usage."""
        formatter.write(f"{self.help}\n\n")
        self.format_usage(ctx, formatter)
        self.format_options(ctx, formatter)
        self.format_epilog(ctx, formatter)

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Print the commands before the options."""
        self.format_commands(ctx, formatter)
        click.Command.format_options(self, ctx, formatter)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Print the commands by section, without importing them."""
        for title, summaries in self.sections.items():
            with formatter.section(title):
                formatter.write_dl(list(summaries.items()))

    def main(self, args: Sequence[str] | None = None, *_: Any, **extra: Any) -> Any:
        """Run a command line, and exit with its code."""
        instruction = os.environ.get(COMPLETE_VARIABLE)
        if instruction:
            given = {"obj": Session(), "auto_envvar_prefix": PROGRAM.upper()}
            sys.exit(shell_complete(self, given, PROGRAM, COMPLETE_VARIABLE, instruction))
        sys.exit(int(self.run(list(sys.argv[1:] if args is None else args))))

    def run(self, arguments: list[str]) -> int:
        """Run a command line, and return its exit code, also after an error."""
        session = Session(json=asks_for_json(arguments))
        session.arguments = tuple(arguments)
        try:
            with self.context_of(arguments, session) as ctx:
                self.invoke(ctx)
                code = int(Exit.DONE)
        except click.UsageError as error:
            cluster = session.cluster or os.environ.get("CONCLAVE_CLUSTER")
            code = exit_code_after(self.with_suggestion(error, arguments, cluster), session)
        except BaseException as error:
            code = exit_code_after(error, session)
        session.print_guess()
        session.print_mistake()
        return code

    def with_suggestion(
        self, error: click.UsageError, arguments: Sequence[str], cluster: str | None
    ) -> Failure:
        """Convert a usage error. Its hint is the command line that was meant, if that is known."""
        from conclave.tools.cli.framework.suggestion import suggest

        failure = usage_failure(error)
        failure.__cause__ = error  # for the traceback of -vv
        if isinstance(error, click.NoSuchOption) and len(error.option_name) == 2:
            short = error.option_name  # click names only `-T` of `-TERM`
            typed = next((word for word in arguments if word.startswith(short)), short)
            failure.message = failure.message.replace(short, typed.partition("=")[0])
        if found := suggest(self, arguments, cluster):
            failure.advice = Hint(found.line)
            if isinstance(error, UnknownCommand) and found.command:
                failure.message += f"; did you mean {found.command}?"
                failure.cause = ""
        return failure

    def context_of(self, arguments: list[str], session: Session) -> click.Context:
        """Parse the common options, with the settings files as defaults."""
        defaults = self.load_defaults(session)
        given: dict[str, Any] = {"obj": session, "auto_envvar_prefix": PROGRAM.upper()}
        try:
            return self.make_context(PROGRAM, list(arguments), default_map=defaults, **given)
        except click.UsageError as error:
            tables = {key: value for key, value in defaults.items() if isinstance(value, dict)}
            if tables == defaults:
                raise
            context = self.make_context(PROGRAM, arguments, default_map=tables, **given)
            session.ignore_setting(usage_failure(error))
            return context

    def load_defaults(self, session: Session) -> dict[str, object]:
        """Read the settings files, and check their top-level keys."""
        paths = settings_paths(os.environ, working_directory())
        settings = load_settings(paths, session.ignore_setting, session.notices.append)
        services = settings.pop("services", {})
        session.services = services if isinstance(services, dict) else {"services": services}
        if "service" in settings:
            self.check_service_table(settings["service"], session)
        place = "the settings files"
        defaults = defaults_from(settings, self.params, place, session.ignore_setting, self.names)
        try:
            checked_name(str(defaults.get("cluster", DEFAULT)))
        except Failure as mistake:
            session.ignore_setting(mistake)
            del defaults["cluster"]
        return defaults

    def check_service_table(self, table: object, session: Session) -> None:
        """Report a service in the table of the command `service`, where `up` would not find it."""
        command = self.get_command(click.Context(self), "service")
        names = command.commands if isinstance(command, click.Group) else {}
        for name in table if isinstance(table, dict) else ():
            if name not in names:
                mistake = Failure(
                    f"unknown key {name!r} in table [service]",
                    code=Exit.USAGE,
                    cause="[service] holds options for the `conclave service` command",
                    hint=f"to define a service, use [services.{name}]",
                )
                session.ignore_setting(mistake)


def session_of(parent: click.Context | None) -> Session:
    return parent.ensure_object(Session) if parent is not None else Session()


def is_builder(parent: click.Context | None, name: str | None) -> bool:
    """Whether a command, or the group that it belongs to, is one of BUILDERS."""
    while parent is not None and parent.parent is not None:
        parent, name = parent.parent, parent.info_name
    return name in BUILDERS


def defaults_from(
    found: Settings,
    params: Sequence[click.Parameter],
    place: str,
    on_mistake: OnMistake,
    commands: Iterable[str] = (),
) -> Settings:
    """The settings `found` in a file as defaults of click's parameters.

    Args:
        place: names the table in messages.
        on_mistake: called for an unknown key, and for several values where one is possible.
        commands: commands whose tables are allowed.
    """
    names = {option_name(each): each.name for each in params if each.name}
    defaults = named_by_parameter(
        found, {name: name for name in commands} | names, place, on_mistake
    )
    for option in params:
        value = defaults.get(option.name or "")
        if isinstance(value, dict) or (isinstance(value, list) and not option.multiple):
            keys, table = [option_name(option), str(option.name)], table_in(place)
            mistake = Failure(
                f"{option_name(option)!r} in {place} must be a single value, got {value}",
                code=Exit.USAGE,
                cause=f"the setting comes from {file_with(keys, table)}",
            )
            on_mistake(mistake)
            del defaults[option.name or ""]
    return defaults


def table_of(parent: click.Context | None, name: str | None, on_mistake: OnMistake) -> Settings:
    """The table of a command in the settings files; empty if there is none."""
    settings = parent.default_map if parent is not None else None
    table = settings.get(name) if settings and name else None
    if table is None:
        return {}
    if not isinstance(table, dict):
        mistake = Failure(
            f"{name!r} is a command: its settings must be a table",
            code=Exit.USAGE,
            hint=f"add a [{name}] header, followed by option = value lines",
        )
        on_mistake(mistake)
        return {}
    return table


def asks_for_json(arguments: Sequence[str]) -> bool:
    """Whether `--json` is given. Errors of the parser have to be JSON, too."""
    own = arguments[: arguments.index("--")] if "--" in arguments else arguments
    return "--json" in own
