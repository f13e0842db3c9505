#!/usr/bin/env bash
# Tests the packages of a program as their users have them: deploy/check.sh PROGRAM
#
# The Debian package is installed, upgraded and removed in a fresh Debian with systemd, and the image runs in runc. Everything
# happens in containers with a network of their own. Needs root, and what `.ci/run` installs.
set -euo pipefail

# All files are in memory, in a mount that ends with this process.
if [ -z "${CHECK_MOUNTED:-}" ]; then
  program=$(realpath "${1:?usage: deploy/check.sh PROGRAM}")
  cd "$(dirname "$0")/.."
  CHECK_MOUNTED=1 exec unshare --mount deploy/check.sh "$program"
fi
program=$1 work=$PWD/target/check
mkdir -p "$work"
mount -t tmpfs -o mode=0755 tmpfs "$work"

passed=0
ok() { passed=$((passed + 1)) && echo "ok: $1"; }
fail() {
  echo "failed: $1" >&2
  exit 1
}
# Repeats a command until it succeeds, for half a minute.
until_ok() {
  local end=$((SECONDS + 30))
  until "$@" >"$work/last" 2>&1; do
    [ $SECONDS -lt $end ] || fail "$* ($(tail -n 5 "$work/last"))"
    sleep 0.2
  done
}

machine='' image='' plant=''
finish() {
  status=$?
  if [ $status != 0 ] && [ -n "$machine" ]; then inside journalctl --no-pager -n 40 -u millpond >&2 || true; fi
  [ -z "$image" ] || runc --root "$work/runc" delete --force "$image" || true
  [ -z "$machine" ] || kill -KILL "$machine" || true
  [ -z "$plant" ] || kill -KILL "$plant" || true
  echo "$passed passed, $((status != 0)) failed"
}
trap finish EXIT

# --- packages ------------------------------------------------------------------------------------------------------------------

. /etc/os-release
TMPDIR=$work mmdebstrap --quiet --variant=minbase --include=systemd-sysv,adduser "$VERSION_CODENAME" "$work/root" \
  http://deb.debian.org/debian >"$work/debian.log" 2>&1 &
debian=$!

# Symbols make packages of test builds ten times as large.
cp "$program" "$work/millpond"
if readelf -SW "$program" | grep -q ' \.symtab'; then strip "$work/millpond"; fi
export DPKG_DEB_COMPRESSOR_LEVEL=1
# One more byte tells the program for clouds from the other.
(cat "$work/millpond" && echo) >"$work/cloud"
deploy/release.sh --program "$work/millpond" --cloud "$work/cloud" --out "$work/out" >/dev/null
(cd "$work/out" && sha256sum --quiet -c SHA256SUMS)
ok "release.sh makes all files"
lintian --allow-root --fail-on error --suppress-tags bogus-mail-host "$work"/out/*.deb
ok "lintian finds no errors"

# --- image ---------------------------------------------------------------------------------------------------------------------

mkdir "$work/layout"
tar -C "$work/layout" -xf "$work"/out/*.oci.tar
version=$(basename "$work"/out/millpond-chart-*.tgz .tgz) version=${version#millpond-chart-}
umoci unpack --image "$work/layout:docker.io/library/millpond:$version" "$work/bundle"
cmp "$work/cloud" "$work/bundle/rootfs/usr/bin/millpond"
# As strict as Kubernetes can be: a read-only root, no capabilities, and only loopback.
python3 - "$work/bundle/config.json" <<'PYTHON'
import json, sys
config = json.load(open(sys.argv[1]))
config["root"]["readonly"] = True
config["process"] |= {"terminal": False, "noNewPrivileges": True, "capabilities": {}}
config["mounts"] = [mount for mount in config["mounts"] if mount["destination"] in ("/proc", "/dev")]
config["mounts"].append({"destination": "/var/lib/millpond", "type": "tmpfs", "source": "tmpfs", "options": ["uid=10001", "mode=0700"]})
json.dump(config, open(sys.argv[1], "w"))
PYTHON
image=millpond-check
runc --root "$work/runc" run --detach --bundle "$work/bundle" $image >"$work/image.log" 2>&1 </dev/null
until_ok grep -q '^ready ' "$work/image.log"
ok "the image runs with a read-only root and without capabilities"
until_ok runc --root "$work/runc" exec $image /usr/bin/millpond query --data /var/lib/millpond press-1 temperature
ok "commands in the container find the node and its login"
runc --root "$work/runc" exec $image /usr/bin/millpond devices --data /var/lib/millpond --url https://127.0.0.1:8443 >/dev/null
grep -q '^ready .* mqtt=127.0.0.1:1883 http=127.0.0.1:8080 ' "$work/image.log" || fail "the image has no TLS at $(cat "$work/image.log")"
ok "the image serves the network only with TLS"
runc --root "$work/runc" kill $image TERM
until_ok runc --root "$work/runc" delete $image
image=''

# --- Helm chart ----------------------------------------------------------------------------------------------------------------

chart="$work/out/millpond-chart-$version.tgz"
grep -q "^appVersion: $version$" deploy/helm/millpond/Chart.yaml || fail "Chart.yaml has another version than Cargo.toml"
helm lint --quiet --strict "$chart"
for values in values values-three-regions; do
  helm template check "$chart" --values "deploy/helm/millpond/$values.yaml" >"$work/$values.yaml"
  kubernetes-validate --quiet --strict "$work/$values.yaml"
done
chart_with_all() {
  helm template check "$chart" --set site.nodes=2,site.invitation=mpj1-x,cloud.enabled=true --set 'imagePullSecrets[0].name=registry' \
    --set 'site.env[0].name=TZ,site.env[0].value=UTC,site.volumes[0].name=tls,site.volumes[0].secret.secretName=tls' \
    --set 'site.volumeMounts[0].name=tls,site.volumeMounts[0].mountPath=/tls'
}
chart_with_all >"$work/all.yaml"
kubernetes-validate --quiet --strict "$work/all.yaml"
chart_with_all | cmp -s - "$work/all.yaml" || fail "the chart gives another result each time"
for part in 'name: registry' 'name: TZ' 'secretName: tls' 'mountPath: /tls' 'invitation: "mpj1-x"'; do
  grep -qF "$part" "$work/all.yaml" || fail "the chart lacks $part"
done
ok "the Helm chart makes valid resources"
! grep -E 'LoadBalancer|NodePort|8080|1883' "$work/values.yaml" "$work/all.yaml" || fail "the chart exposes a node, or has a port without TLS"
helm template check "$chart" --set site.service.mqtt=1883 | grep -F mqtt.listen=0.0.0.0:1883 >/dev/null || fail "the chart cannot open plain MQTT"
ok "the Helm chart exposes nothing by itself"
creating=$(awk '/^kind: / { kind = $2 } /--create=/ { print kind }' "$work/values.yaml" "$work/all.yaml")
[ "$creating" = Job ] || fail "sites are created by: $creating"
ok "no pod of a node creates a site on an empty volume"

# --- Debian package ------------------------------------------------------------------------------------------------------------

wait $debian || fail "a fresh Debian: $(tail "$work/debian.log")"
root=$work/root
systemd-nspawn --quiet --directory "$root" --boot --register=no --keep-unit --private-network --console=pipe \
  </dev/null >"$work/boot.log" 2>&1 &
until_ok pgrep -P $!
machine=$(pgrep -P $!)
inside() { nsenter --all --target "$machine" "$@"; }
# Programs of this machine, in the network of the fresh Debian.
beside() { nsenter --net --target "$machine" "$@"; }
until_ok inside systemctl is-active multi-user.target
# What a package may leave behind: logs, and what Debian itself knows of packages and boots.
files() { (cd "$root" && find . -xdev \( -path ./var/log -o -path ./var/cache -o -path ./var/lib/dpkg -o -path ./var/lib/apt -o -path ./tmp -o -path ./var/tmp \) -prune -o -print | sort); }
shows() { inside systemctl show -P "$1" millpond; }
apt() { inside env DEBIAN_FRONTEND=noninteractive apt-get --quiet=2 "$@"; }

# The plant's network: a cable from the fresh Debian to a namespace for a browser and a device.
unshare --net sleep infinity &
plant=$!
in_plant() { nsenter --net --target "$plant" "$@"; }
until_ok grep -qx sleep "/proc/$plant/comm"
in_plant ip link add cable type veth peer name eth0 netns "$machine"
printf '%s\n' 'link set lo up' 'address add 10.0.0.99/24 dev cable' 'link set cable up' | in_plant ip -batch -
printf '%s\n' 'address add 10.0.0.5/24 dev eth0' 'link set eth0 up' | beside ip -batch -

files >"$work/before"
cp "$work"/out/millpond_*.deb "$root/opt/millpond.deb"
apt install /opt/millpond.deb >"$work/install.log" 2>&1 || fail "installation: $(cat "$work/install.log")"
# Lines of `millpond setup`. apt ends them as on a terminal.
shown() { tr -d '\r' <"$work/install.log" | awk -v key="$1" '$1 == key { print $2 }'; }
user=$(shown User) password=$(shown Password)
[ -n "$user" ] && [ -n "$password" ] || fail "the installation shows no login: $(cat "$work/install.log")"
until_ok inside systemctl is-active millpond
ok "apt install starts the service and shows a login"

in_plant python3 tests/connectors/first_start.py "$work/install.log" "/proc/$machine/ns/net" cable >"$work/start.log" 2>&1 ||
  fail "the steps of Start: $(tail -n 30 "$work/start.log")"
ok "the steps of Start lead to a wall screen; $(tail -n 1 "$work/start.log")"

publish() { beside mosquitto_pub -u "$user" -P "$password" -q 1 -t devices/press-1/telemetry -m "$1"; }
values() { beside curl -sfS -u "$user:$password" "http://127.0.0.1:8080/v1/query?device_id=$1&metric=temperature&start=1760000000"; }
has() { values press-1 | grep -q "$1"; }
publish '{"temperature": 71.5}'
until_ok has 71.5
ok "the login works over MQTT and HTTP"
[ "$(beside curl -s -o "$work/last" -w '%{http_code}' http://127.0.0.1:8080/v1/devices)" = 401 ] || fail "the node accepts requests without a login"
ok "without a login there is no access"
inside runuser -u millpond -- millpond query --data /var/lib/millpond press-1 temperature | grep -q 71.5 || fail "commands cannot log in"
ok "commands on the machine log in by themselves"

exposure=$(inside systemd-analyze security --no-pager millpond | tail -n 1)
grep -q ' OK ' <<<"$exposure" || fail "$exposure"
ok "systemd-analyze: ${exposure#*: }"

inside systemctl reload millpond
until_ok has 71.5
[ "$(shows NRestarts)" = 0 ] || fail "the reload restarted the node"
ok "systemctl reload keeps the node running"

cp "$root/etc/millpond/edge.toml" "$work/edge.toml"
echo 'nonsense = 1' | cat - "$work/edge.toml" >"$root/etc/millpond/edge.toml"
inside systemctl restart millpond 2>/dev/null || true
until_ok inside systemctl is-failed millpond
[ "$(shows ExecMainStatus) $(shows NRestarts)" = "78 0" ] || fail "systemd restarts a node with a wrong configuration"
cat "$work/edge.toml" >"$root/etc/millpond/edge.toml"
ok "systemd does not restart a node with a wrong configuration"
inside runuser -u millpond -- millpond journal verify /var/lib/millpond >/dev/null
ok "the service's user can verify the journal"

cp "$work"/out/millpond-cloud_*.deb "$root/opt/cloud.deb"
apt install /opt/cloud.deb >"$work/cloud.log" 2>&1 || fail "the package for clouds: $(cat "$work/cloud.log")"
cmp "$work/cloud" "$root/usr/bin/millpond"
inside millpond version >/dev/null
apt purge millpond-cloud >/dev/null 2>&1
cmp "$work/millpond" "$root/usr/bin/millpond"
ok "the package for clouds replaces the program until it is removed"

mkdir "$work/newer"
dpkg-deb -R "$root/opt/millpond.deb" "$work/newer"
sed -i 's/^Version: .*/&+newer/' "$work/newer/DEBIAN/control"
dpkg-deb -Znone -b "$work/newer" "$root/opt/newer.deb" >/dev/null
apt install /opt/newer.deb >"$work/upgrade.log" 2>&1 || fail "upgrade: $(cat "$work/upgrade.log")"
until_ok has 71.5
cmp "$work/edge.toml" "$root/etc/millpond/edge.toml"
! grep -q ^Password "$work/upgrade.log" || fail "the upgrade shows a login"
ok "an upgrade keeps data and configuration"

history=71.5
for data in ../shared/released/*/data.tar.gz; do
  [ -d ../shared ] || { echo "left out: the data of earlier releases, because ../shared is missing" && break; }
  [ -e "$data" ] || fail "the data of released versions is not in ../shared/released"
  inside systemctl stop millpond
  rm -r "$root/var/lib/millpond"
  mkdir "$work/released" "$root/var/lib/millpond"
  tar -C "$work/released" -xf "$data"
  cp -r "$work/released/edge/." "$root/var/lib/millpond"
  rm -r "$work/released"
  # As for a node that ran as another user: the package gives it its data.
  inside dpkg-reconfigure millpond
  until_ok inside systemctl is-active millpond
  # Users are part of the data, and released versions had theirs in the configuration.
  password=$(inside runuser -u millpond -- millpond user add "$user" --role admin --data /var/lib/millpond)
  history='\[1760'
  until_ok has "$history"
  ok "the package continues with the data of $(basename "$(dirname "$data")")"
done

apt remove millpond >/dev/null 2>&1
[ -e "$root/etc/millpond/edge.toml" ] && [ -d "$root/var/lib/millpond" ] || fail "removal deleted data or configuration"
! inside systemctl is-active --quiet millpond || fail "the service still runs"
ok "apt remove keeps data and configuration"
apt purge millpond >"$work/purge.log" 2>&1
[ ! -e "$root/etc/millpond" ] || fail "apt purge kept the configuration"
apt install /opt/millpond.deb >"$work/again.log" 2>&1 || fail "installation after a purge: $(cat "$work/again.log")"
until_ok has "$history"
! grep -q ^Password "$work/again.log" || fail "the installation shows a login that the site does not have"
ok "apt purge keeps history and users"
apt purge millpond >/dev/null 2>&1
inside sh -c "$(tr -d '\r' <"$work/purge.log" | sed -n 's/.*To delete them: //p')" >/dev/null 2>&1
rm "$root"/opt/*.deb
files | diff "$work/before" - || fail "apt purge left something behind"
! inside getent passwd millpond || fail "apt purge left the user"
ok "the command that apt purge prints leaves nothing behind"
