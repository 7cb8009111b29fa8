# Stand-ins for the programs that the recipes call; see recipes.test.ts.
# The data of a member is the file member/data. Each step that can fail adds a line to `steps`, and
# the step with the number FAIL_AT fails. Each member that starts adds its data to `started`.

step() {
  echo "$1" >> steps
  [ "$(wc -l < steps)" -ne "$FAIL_AT" ]
}

data_dir_of() {
  if [[ $* =~ --config-file\ ([^ ]+)/skein.yml ]]; then
    echo "${BASH_REMATCH[1]}/data"
  elif [[ $* =~ --data-dir[\ =]([^ ]+) ]]; then
    echo "${BASH_REMATCH[1]}"
  fi
}

# For `flock -n --verbose FILE COMMAND...`. The real one would not call the stand-ins.
flock() { command flock "${@:1:3}" true && "${@:4}"; }

mv() { step mv && command mv "$@"; }
cp() { step cp && command cp "$@"; }
mktemp() { step mktemp && command mktemp "$@"; }
kill() { :; }
skeinctl() { [[ $* != *disarm* ]] || step disarm; }

# It refuses while the member holds its lock, and keeps the old data.
apply_restore_file() {
  [ -e "$1" ] && step apply || return
  [ ! -e "$2/member/snap/db" ] || command flock -n "$2/member/snap/db" true || return
  [ ! -e "$2/member" ] || command mv "$2/member" "$2/member.before"
  mkdir -p "$2/member" && echo restored > "$2/member/data"
}

# A restore that fails leaves an empty directory. One that is killed leaves a mark.
skeinutl() {
  [ "$1 $2" != "restore prepare" ] || { step restore && : > "$3"; return; }
  [ "$1 $2" != "restore apply" ] || { apply_restore_file "$3" "$(data_dir_of "$@")"; return; }
  [ "$2" = restore ] || return 0
  local dir=$(data_dir_of "$@")
  mkdir -p "$dir"
  if step restore; then
    mkdir "$dir/member" && echo restored > "$dir/member/data"
  else
    [ "$FAILURE" != killed ] || mkdir -p "$dir/member/restoring"
    return 1
  fi
}

skein() {
  [ "$1" != backup ] || return 0
  local dir=$(data_dir_of "$@")
  if [ -e "$dir/member/restoring" ]; then
    return 1
  elif [ -e "$dir/member/data" ]; then
    cut -d ' ' -f 1 "$dir/member/data" >> started
  elif [[ $* = *--rejoin* || $* = *"--initial-cluster-state existing"* ]]; then
    echo joining >> started
  else
    echo empty >> started
  fi
}

etcd() { skein "$@"; }
etcdutl() { skeinutl "$@"; }

systemctl() {
  step systemctl || return
  [ "$1 $2" != "start skein" ] || skein --data-dir var/lib/skein
}

docker() {
  case $* in
    *" restore") skeinutl backup restore --data-dir new && command mv -T --backup new volume ;;
    *" up "*) step up && skein --data-dir volume ;;
    *) step docker ;;
  esac
}
