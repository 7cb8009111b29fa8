#!/bin/sh
# Installs this folder as a systemd service, and starts it. Run it as root: sh install.sh
# Before a restore, add --no-start.
set -eu

fail() { echo "Error: $*" >&2; exit 1; }

here=$(CDPATH= cd -- "$(dirname -- "$0")" && pwd -P)
if [ -e "$here/skein.yml" ]; then unit=skein settings=skein.yml; else unit=skein-backup settings=backup.env; fi
target=/etc/$unit

case "$*" in "" | --no-start) ;; *) fail "the only option is --no-start" ;; esac
[ "$(id -u)" = 0 ] || fail "run this script as root"
[ -d /run/systemd/system ] || fail "this machine does not run systemd"
[ -x /usr/local/bin/skein ] || fail "install Skein first, so that /usr/local/bin/skein exists"
[ -e "$here/$unit.service" ] || fail "$here has no $unit.service. Copy the whole folder"
if [ -e "$here/data" ] && [ ! -L "$here/data" ]; then
  fail "$here/data has the data of an earlier run. If it is this member's, move it to /var/lib/skein"
fi
backups=$(sed -n 's|^BACKUP_TO="\(/.*\)"$|\1|p' "$here/$settings")
case $backups/ in
  /home/* | /root/* | /run/user/*)
    fail "the unit cannot use $backups, because systemd hides home directories from it." \
      "Change that path in $here/$settings and $here/$unit.service," \
      "for example to /var/lib/skein-backup"
    ;;
esac
if ! cmp -s "$here/$settings" "$target/$settings"; then
  if [ $unit = skein ] && [ -e /var/lib/skein/member ]; then
    fail "/var/lib/skein has the data of a member with other settings. If this folder replaces" \
      "that member, stop it, and move the contents of /var/lib/skein aside"
  elif [ $unit = skein-backup ] && [ -e $target/$settings ]; then
    fail "$target/$settings has other settings. To replace them, move that file aside"
  fi
fi

id skein > /dev/null 2>&1 || useradd --system --home-dir /var/lib/skein --shell /usr/sbin/nologin skein
install -d -m 700 $target
[ "$here" -ef $target ] || cp -R --remove-destination "$here/." $target
if [ $unit = skein ]; then
  install -d -m 700 -o skein -g skein /var/lib/skein
  ln -sfT /var/lib/skein $target/data
else
  [ -z "$backups" ] || install -d -m 700 -o skein -g skein "$backups"
fi
# The copy may have any owner and modes.
chown -R skein: $target
chmod -R u=rwX,go= $target
install -m 644 $target/$unit.service /etc/systemd/system/
systemctl daemon-reload
systemctl enable --quiet $unit
[ "$*" != --no-start ] || exit 0

# The first member is not ready before a second one runs, so do not wait for long.
status=0
timeout 10 systemctl start $unit || status=$?
case $status in
  0) echo "$unit is running." ;;
  124) echo "$unit has started, and waits for the cluster. To see why, run: journalctl -u $unit" ;;
  *)
    systemctl disable --quiet --now $unit
    journalctl -u $unit --no-pager -o cat -n 10 >&2
    fail "$unit could not start, and is disabled. Remove the cause, and run this script again"
    ;;
esac
