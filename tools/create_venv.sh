#!/bin/sh
# Creates .venv for `make`, with a Python on which pip can install conclave. The argument, if any,
# is the only Python to try. Otherwise a Python that has wheels of all dependencies comes first.
# If none is usable, one line says what to install.
# This is a shell script, because `python3` may be missing, too old, or a shim that does not run.
set -eu
chosen=${1:-}

# Minor versions of Python 3.
supported=$(sed -n 's/^ *Programming Language :: Python :: 3\.//p' setup.cfg)
newest_with_wheels=$(($(sed -n 's/^ *plyvel-next.*python_version < "3\.\(.*\)"/\1/p' setup.cfg) - 1))
oldest= names=
for newest in $supported; do
    oldest=${oldest:-$newest}
    names="python3.$newest $names"
done

# Sets `minor`, `has_venv`, `has_wheels` and `base`. Fails unless $1 is a supported CPython.
inspect() {
    facts=$("$1" -I -c '
import importlib.util, sys, sysconfig
assert sys.implementation.name == "cpython"
minor, host = sys.version_info[1], sysconfig.get_config_var("HOST_GNU_TYPE")
wheels = (
    host.startswith(("x86_64", "aarch64"))
    and not sysconfig.get_config_var("Py_GIL_DISABLED")
    and not (minor == 11 and host.startswith("x86_64") and "musl" in host)
)
print(minor, bool(importlib.util.find_spec("ensurepip")), wheels, sys._base_executable)
' 2>/dev/null </dev/null) || return 1
    read -r minor has_venv has_wheels base <<END
$facts
END
    [ "$minor" -le "$newest_with_wheels" ] 2>/dev/null || has_wheels=False
    [ "$minor" -ge "$oldest" ] 2>/dev/null && [ "$minor" -le "$newest" ]
}

configured() {
    "$base" -I -c "import sysconfig; print(sysconfig.get_config_var('$1') or '')"
}

# Whether the compiler of `base` can build plyvel, with further options. Like plyvel, the program
# derives a class from LevelDB's. pip would build that even if it cannot be loaded, and cache it.
can_build() (
    program=$(mktemp)
    trap 'rm -f "$program"' EXIT
    ${CXX:-$(configured CXX)} $(configured CFLAGS) ${CXXFLAGS:-} ${CPPFLAGS:-} "$@" -O0 -x c++ - \
        $(configured LDFLAGS) ${LDFLAGS:-} -lleveldb -o "$program" >/dev/null 2>&1 <<END
#include "$(configured INCLUDEPY)/Python.h"
#include <leveldb/comparator.h>
struct Derived : leveldb::Comparator { ~Derived(); };
Derived::~Derived() {}
int main() {}
END
)

has() { command -v "$1" >/dev/null; }

advice_to_build() {
    if can_build -fno-rtti; then
        echo "This LevelDB has no RTTI, so run make with CPPFLAGS=-fno-rtti"
        return
    fi
    [ -e "$(configured INCLUDEPY)/Python.h" ] && headers= || headers=missing
    if has apt-get; then
        echo "Run 'apt-get install g++ libleveldb-dev${headers:+ python3.$minor-dev}'"
    elif has dnf; then
        echo "Run 'dnf install gcc-c++ leveldb-devel${headers:+ python3-devel}'"
    elif has apk; then
        echo "Run 'apk add g++ leveldb-dev${headers:+ python3-dev}'"
    elif has pacman; then
        echo "Run 'pacman -S gcc leveldb'"
    else
        echo "Install a C++ compiler and LevelDB's headers${headers:+, and Python's headers}"
    fi
}

advice_for_venv() {
    has apt-get && echo "Run 'apt-get install python3.$minor-venv'" || echo "Install it"
}

# An unfinished or a user's own environment is a candidate like any other. All directories of PATH
# count, because a shim of pyenv can hide a Python that runs.
candidates() (
    if [ -n "$chosen" ]; then
        echo "$chosen"
        exit
    fi
    if [ -x .venv/bin/pip ]; then echo .venv/bin/python; fi
    for name in python3 $names; do
        IFS=:
        for directory in $PATH; do
            if [ -x "$directory/$name" ]; then echo "$directory/$name"; fi
        done
    done
    printf '%s\n' "${PYENV_ROOT:-${HOME:-}/.pyenv}"/versions/3.*/bin/python3
)

# `base` is never inside .venv, also if the user has activated that.
use() {
    [ "$1" = .venv/bin/python ] || "$base" -I -m venv --clear .venv
    exit
}

if [ -e .venv/product ] || [ -e .venv/installed ]; then
    if [ -x .venv/bin/pip ] && inspect .venv/bin/python; then exit; fi
fi

problem=
for wanted in True False; do
    while read -r python; do
        inspect "$python" && [ "$has_wheels" = $wanted ] || continue
        if [ "$has_venv" = False ]; then
            problem=${problem:-"Python 3.$minor lacks the module venv. $(advice_for_venv)."}
        elif [ "$has_wheels" = True ] || can_build; then
            use "$python"
        elif [ -z "$problem" ]; then
            problem="plyvel has no wheel for this Python 3.$minor. $(advice_to_build),"
            [ "$minor" = "$oldest" ] && first=$((oldest + 1)) || first=$oldest
            [ -n "$chosen" ] && verb="set PYTHON to" || verb=install
            problem="$problem or $verb Python 3.$first to 3.$newest_with_wheels."
        fi
    done <<END
$(candidates)
END
done

needed="conclave needs CPython 3.$oldest to 3.$newest."
if [ -n "$problem" ]; then
    echo "$problem"
elif [ -z "$chosen" ]; then
    echo "$needed Install one, such as Python 3.$newest_with_wheels."
elif "$chosen" -c pass 2>/dev/null; then
    echo "$needed Set PYTHON to one of these instead of $chosen."
else
    echo "PYTHON=$chosen does not run. Set PYTHON to a Python's path, or leave it unset."
fi >&2
exit 1
