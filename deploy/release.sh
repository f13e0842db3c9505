#!/usr/bin/env bash
# Makes everything that a release consists of: a Debian package, an archive, a container image, a Helm chart, a list of the
# program's libraries, and checksums. The same commit gives the same bytes.
#
# SQL makes the program much larger, and only a cloud needs it. So it is in the image, and in a second package and archive.
set -euo pipefail

usage() {
  cat <<'TEXT'
Usage: deploy/release.sh [OPTIONS]

  --program FILE   Pack this program instead of building one
  --cloud FILE     The same for the program with SQL [default: that of --program]
  --arch ARCH      amd64, arm64 or armhf [default: that of this machine]
  --out DIR        Where the files go [default: target/packages]
  --key FILE       Sign the checksums with this SSH key

Needs Debian 12 or newer. SOURCE_DATE_EPOCH is the time of all files [default: that of the commit].
TEXT
}
fail() {
  echo "release.sh: $1" >&2
  exit 1
}

here=$(cd "$(dirname "$0")" && pwd)
native=$(dpkg --print-architecture) arch=$native out=$here/../target/packages program='' cloud='' key=''
while [ $# -gt 0 ]; do
  case $1 in
    --help | -h) usage && exit ;;
    --program | --cloud | --arch | --out | --key) [ $# -gt 1 ] || fail "$1 needs a value" ;;
    *) usage >&2 && exit 2 ;;
  esac
  case $1 in
    --program) program=$(realpath "$2") ;;
    --cloud) cloud=$(realpath "$2") ;;
    --arch) arch=$2 ;;
    --out) out=$2 ;;
    --key) key=$(realpath "$2") ;;
  esac
  shift 2
done
mkdir -p "$out"
out=$(cd "$out" && pwd)
cd "$here/.."

case $arch in
  amd64) target=x86_64-unknown-linux-gnu gnu=x86_64-linux-gnu emulator=qemu-x86_64-static ;;
  arm64) target=aarch64-unknown-linux-gnu gnu=aarch64-linux-gnu emulator=qemu-aarch64-static ;;
  armhf) target=armv7-unknown-linux-gnueabihf gnu=arm-linux-gnueabihf emulator=qemu-arm-static ;;
  *) fail "--arch $arch: expected amd64, arm64 or armhf" ;;
esac

# Everything that is missing, at once.
missing=()
need() { command -v "$1" >/dev/null || missing+=("$2"); }
need cargo "cargo, from https://rustup.rs"
need dh "Debian's package debhelper"
need help2man "Debian's package help2man"
need umoci "Debian's package umoci"
need python3 "Debian's package python3"
libraries=(/lib/"$gnu" /usr/lib/"$gnu")
run=()
if [ "$arch" != "$native" ]; then
  libraries=(/usr/"$gnu"/lib)
  # It runs the program, to get its help and completions.
  run=("$emulator" -L /usr/"$gnu")
  need "$gnu-gcc" "Debian's package crossbuild-essential-$arch"
  need "$emulator" "Debian's package qemu-user-static"
  if [ -z "$program" ] && ! [ -d "$(rustc --print sysroot)/lib/rustlib/$target" ]; then
    missing+=("Rust's standard library for $arch: rustup target add $target")
  fi
fi
[ ${#missing[@]} = 0 ] || fail "missing for $arch:$(printf '\n  %s' "${missing[@]}")"

FEATURES=full
built=${CARGO_TARGET_DIR:-target}/$target/dist
# build NAME FEATURES
build() {
  local linker
  linker=CARGO_TARGET_$(tr a-z- A-Z_ <<<"$target")_LINKER
  [ "$arch" = "$native" ] || export "$linker=$gnu-gcc" "CC_${target//-/_}=$gnu-gcc"
  cargo build --profile dist --locked --features "$2" --target "$target" --bin millpond
  cp "$built/millpond" "$built/$1"
}
cloud=${cloud:-$program}
[ -n "$program" ] || build millpond-edge $FEATURES
[ -n "$cloud" ] || build millpond-cloud $FEATURES,sql
program=${program:-$built/millpond-edge}
cloud=${cloud:-$built/millpond-cloud}

version=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' Cargo.toml)
# With a tilde, Debian sorts 0.3.0-dev before 0.3.0.
debian_version=$(tr - '~' <<<"$version")
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export LC_ALL=C.UTF-8 TZ=UTC
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Archives with neither the builder's clock nor its user.
pack() { tar --sort=name --format=gnu --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner "$@"; }

# --- what the packages have in common ------------------------------------------------------------------------------------------

files=$work/millpond-$version
mkdir -p "$files"/{examples,completions/{bash,fish,zsh}}
install -m 0755 "$program" "$files/millpond"
"${run[@]}" "$files/millpond" completions bash >"$files/completions/bash/millpond"
"${run[@]}" "$files/millpond" completions fish >"$files/completions/fish/millpond.fish"
"${run[@]}" "$files/millpond" completions zsh >"$files/completions/zsh/_millpond"
printf '#!/bin/sh\nexec %s "$@"\n' "${run[*]} $files/millpond" >"$work/millpond"
chmod +x "$work/millpond"
help2man --no-info --name "edge data mesh in one program" --version-string "$version" --output "$files/millpond.1" "$work/millpond"
cargo metadata --format-version 1 --locked --features $FEATURES,sql --filter-platform "$target" |
  deploy/dependencies.py "$work/sbom.json" "$files/third-party-licenses.txt"
# ONNX Runtime for models, from its makers' Python package. They have none for 32 bits. Later versions contain a telemetry client.
runtime=$files/libonnxruntime.so
if [ "$arch" != armhf ]; then
  python3 -m pip install --quiet --disable-pip-version-check --no-deps --no-compile --only-binary :all: --python-version 3.11 \
    --platform "manylinux_2_28_${gnu%%-*}" --target "$work/onnx" onnxruntime==1.28.0 2>"$work/log" || fail "no ONNX Runtime: $(cat "$work/log")"
  install -m 0644 "$work"/onnx/onnxruntime/capi/libonnxruntime.so.* "$runtime"
  { printf '\nONNX Runtime\n\n' && cat "$work"/onnx/onnxruntime/{LICENSE,ThirdPartyNotices.txt}; } >>"$files/third-party-licenses.txt"
fi
gzip -n "$files/third-party-licenses.txt"
cp -r README.md CHANGELOG.md SECURITY.md LICENSE LICENSE-APACHE LICENSE-MIT docs "$files"
cp deploy/examples/edge.toml deploy/systemd/millpond.service "$files/examples"

# --- archive -------------------------------------------------------------------------------------------------------------------

pack -C "$work" -c "millpond-$version" | gzip -n >"$out/millpond-$version-linux-$arch.tar.gz"
of_cloud=$work/millpond-cloud-$version
cp -r "$files" "$of_cloud"
install -m 0755 "$cloud" "$of_cloud/millpond"
pack -C "$work" -c "millpond-cloud-$version" | gzip -n >"$out/millpond-cloud-$version-linux-$arch.tar.gz"
cp "$work/sbom.json" "$out/millpond-$version-linux-$arch.cdx.json"

# --- Debian package ------------------------------------------------------------------------------------------------------------

cp -r deploy/debian "$files/debian"
install -D -m 0755 "$cloud" "$files/cloud/millpond"
[ ! -e "$runtime" ] || echo "libonnxruntime.so usr/lib/millpond" >>"$files"/debian/millpond.install
cp deploy/systemd/millpond.service "$files/debian/millpond.service"
cat >"$files/debian/changelog" <<TEXT
millpond ($debian_version-1) unstable; urgency=medium

  * See changelog.gz.

 -- $(sed -n 's/^Maintainer: //p' deploy/debian/control)  $(date -R -d "@$SOURCE_DATE_EPOCH")
TEXT
(cd "$files" && dpkg-architecture --host-arch "$arch" --command debian/rules binary) >"$work/log" 2>&1 ||
  fail "the Debian package failed: $(cat "$work/log")"
mv "$work"/millpond{,-cloud}_*.deb "$out"

# --- container image: the program, its libraries and nothing else -----------------------------------------------------------------

image=$work/image
mkdir -p "$image"/{usr/bin,etc/ssl/certs,etc/millpond,lib/"$gnu",usr/share/doc/millpond}
cp "$of_cloud/millpond" "$image/usr/bin"
cp "$files"/{LICENSE*,third-party-licenses.txt.gz} "$image/usr/share/doc/millpond"
cp deploy/container/edge.toml "$image/etc/millpond"
cp /etc/ssl/certs/ca-certificates.crt "$image/etc/ssl/certs"
echo 'millpond:x:10001:10001::/var/lib/millpond:/usr/sbin/nologin' >"$image/etc/passwd"
echo 'millpond:x:10001:' >"$image/etc/group"
add_libraries() {
  local name file
  for name in $(objdump -p "$1" | awk '$1 == "NEEDED" { print $2 }'); do
    [ ! -e "$image/lib/$gnu/$name" ] || continue
    file=$(find "${libraries[@]}" -maxdepth 1 -name "$name" -print -quit 2>/dev/null)
    [ -n "$file" ] || fail "the program needs $name, which is not in ${libraries[*]}"
    cp -L "$file" "$image/lib/$gnu/$name"
    add_libraries "$file"
  done
}
add_libraries "$cloud"
if [ -e "$runtime" ]; then
  install -D -m 0644 -t "$image/usr/lib/millpond" "$runtime"
  add_libraries "$runtime"
fi
loader=$(readelf -l "$program" | sed -n 's/.*interpreter: \(.*\)]/\1/p')
mkdir -p "$image${loader%/*}"
[ -e "$image$loader" ] || ln -s "/lib/$gnu/${loader##*/}" "$image$loader"
pack -C "$image" -cf "$work/layer.tar" .
mkdir -p "$work/data/var/lib/millpond"
pack -C "$work/data" --owner=10001 --group=10001 --mode=0700 -rf "$work/layer.tar" ./var/lib/millpond

layout=$work/layout created=$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)
umoci init --layout "$layout"
umoci new --image "$layout:$version"
umoci raw add-layer --image "$layout:$version" --history.created "$created" "$work/layer.tar"
umoci config --image "$layout:$version" --no-history --created "$created" --os linux --architecture "${arch/armhf/arm}" \
  --config.user 10001:10001 --config.workingdir /var/lib/millpond --config.volume /var/lib/millpond --config.stopsignal SIGTERM \
  --config.env PATH=/usr/bin --config.env MILLPOND_CONTAINER=1 \
  --config.exposedports 8883/tcp --config.exposedports 8443/tcp --config.exposedports 7800/udp \
  --config.entrypoint /usr/bin/millpond --config.cmd edge --config.cmd --config --config.cmd /etc/millpond/edge.toml \
  --config.label "org.opencontainers.image.version=$version"
umoci gc --layout "$layout"
# The name under which Podman, containerd and Docker import the image. Docker without containerd reads it in manifest.json.
python3 - "$layout" "docker.io/library/millpond:$version" <<'PYTHON'
import json, pathlib, sys
layout, name = pathlib.Path(sys.argv[1]), sys.argv[2]
blob = lambda about: "blobs/" + about["digest"].replace(":", "/")
index = json.loads((layout / "index.json").read_text())
index["manifests"][0]["annotations"] = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name}
(layout / "index.json").write_text(json.dumps(index))
manifest = json.loads((layout / blob(index["manifests"][0])).read_text())
image = {"Config": blob(manifest["config"]), "RepoTags": [name], "Layers": [blob(layer) for layer in manifest["layers"]]}
(layout / "manifest.json").write_text(json.dumps([image]))
PYTHON
pack -C "$layout" -cf "$out/millpond-$version-linux-$arch.oci.tar" .

# --- Helm chart, checksums, signature ----------------------------------------------------------------------------------------------

pack -C deploy/helm -c millpond | gzip -n >"$out/millpond-chart-$version.tgz"
cd "$out"
sha256sum millpond{,-cloud}"-$version"-linux-* millpond{,-cloud}"_$debian_version"-* "millpond-chart-$version.tgz" >SHA256SUMS
[ -z "$key" ] || ssh-keygen -q -Y sign -f "$key" -n file SHA256SUMS
cat SHA256SUMS
