#!/bin/sh
# Runs ruff, mypy and shellcheck on every script that is not listed in unlinted.txt, and oxlint on the JavaScript
# files.
set -eu
cd "$(dirname "$0")/../.."

if ! command -v shellcheck >/dev/null || ! command -v npm >/dev/null; then
    echo "This needs ShellCheck and npm. Install them with your package manager." >&2
    exit 2
fi
tools=$PWD/target/lint
[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --disable-pip-version-check ruff==0.17.8 mypy==2.5.0
npm install --prefix "$tools" --no-audit --no-fund --loglevel error oxlint@1.99.0 >/dev/null

# Prints the scripts with the given file extension.
scripts() {
    find . \( -name target -o -name data -o -name .git -o -name node_modules \) -prune -o -name "*.$1" -print |
        sed 's|^\./||' | grep -vxF -f tests/lint/unlinted.txt | sort
}

scripts sh | xargs shellcheck
"$tools/node_modules/.bin/oxlint" --deny-warnings --allow no-useless-spread \
    tests/console tests/mcp tests/real crates/admin/console/src/assets
scripts py | xargs "$tools/bin/ruff" check --quiet --no-cache --line-length 120
# Scripts import their neighbors by file name, so each folder is checked separately. Third-party packages are not
# installed here; the make target that runs a folder's scripts checks their use. An unlinted script provides types
# to the scripts that import it, but is not checked itself.
scripts py | xargs -n 1 dirname | sort -u | while read -r folder; do
    # Every folder can import the package `harness`. Some also import the scripts of other folders.
    case $folder in
        tests/qualify) export MYPYPATH=tests/python:tests/soak:tests/agents ;;
        tests/mcp/sign-in) export MYPYPATH=tests/python:tests/agents ;;
        tests/upgrade) export MYPYPATH=tests/python:tests/soak ;;
        *) export MYPYPATH=tests/python ;;
    esac
    scripts py | grep "^$folder/[^/]*$" |
        xargs "$tools/bin/mypy" --strict --ignore-missing-imports --follow-imports=silent --no-error-summary \
            --cache-dir "$tools/mypy"
done
