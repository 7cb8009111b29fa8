# sh scripts/run.sh [--console | --exclusive] FILE [ARGUMENT...]
# Sets the clone up (see setup.cjs), and then runs FILE with the clone's Node. The npm scripts call
# this file, because npm leaves out `pre` hooks for a user who has set `ignore-scripts`.
# On Windows, the same npm scripts lead to run-on-windows.cjs instead, through exec.cmd.
option=
case $1 in --*) option=$1 && shift ;; esac

# The first `node` on the PATH is the one in node_modules, which may be half installed.
"${npm_node_execpath:-node}" scripts/setup.cjs "$PPID" $option &
trap 'kill $! 2>/dev/null; wait $!; exit 130' HUP INT TERM
wait $! || exit
trap - HUP INT TERM

# A shell remembers where it has found a program, and `env` searches again.
# Without the option, SIGUSR1 opens Node's debugger to every local user.
exec env node --disable-sigusr1 "$@"
