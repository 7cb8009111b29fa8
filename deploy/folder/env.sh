# Exports the variables that etcdctl reads. In Bash or Zsh, run: . FOLDER/env.sh
# Skein's own programs and Client.fromEnv() need only ETCDCTL_FOLDER=FOLDER.
skein_folder=$(CDPATH= cd -- "$(dirname -- "${BASH_SOURCE:-$0}")" && pwd)
unset ETCDCTL_FOLDER
export ETCDCTL_ENDPOINTS="$(tr -s '\r\n' , < "$skein_folder/endpoints" | sed 's/,$//')"
export ETCDCTL_CACERT="$skein_folder/ca.crt"
export ETCDCTL_CERT="$skein_folder/client.crt"
export ETCDCTL_KEY="$skein_folder/client.key"
unset skein_folder
