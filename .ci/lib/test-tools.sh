# shellcheck shell=bash
# Installers for the programs that tests use.

install_nextest() {
    local version=0.9.132
    local prefix=${cache:?}/cargo-nextest-$version
    [ -x "$prefix/bin/cargo-nextest" ] || conda_install "$prefix" "cargo-nextest=$version" ||
        cargo_install "$prefix" cargo-nextest "$version"
    export PATH=$prefix/bin:$PATH
}

# Puts Go 1.26 or later on PATH.
install_go() {
    [[ $(go env GOVERSION 2>/dev/null) =~ ^go1\.([0-9]+) ]] && ((BASH_REMATCH[1] >= 26)) && return
    local version=1.26.8 module
    local root=$cache/go-$version
    if [ ! -d "$root" ]; then
        # Debian's Go is too old, but it can download a toolchain and verify its checksum.
        command -v go >/dev/null || apt_install golang-go
        say "downloading Go $version"
        module=golang.org/toolchain@v0.0.1-go$version.linux-$(go env GOARCH)
        GOMODCACHE=$root.tmp go mod download -modcacherw "$module"
        chmod -R +x "$root.tmp/$module"/{bin,pkg/tool}
        mv "$root.tmp/$module" "$root"
        rm -rf "$root.tmp"
    fi
    export GOROOT=$root PATH=$root/bin:$PATH
}

# etcd 3.7 is the reference. 3.5 defines the output formats of `keelson ctl` and the JSON gateway.
install_etcd() {
    local series module dir
    for series in 3.7 3.5; do
        module=server/tests/etcd/$series dir=$cache/etcd-$series
        cmp -s "$module/go.mod" "$dir/go.mod" && continue
        install_go
        say "compiling etcd $series (once, about 2 minutes on two cores)"
        go -C "$module" build -buildvcs=false -ldflags=-s -o "$dir/" go.etcd.io/etcd/{server,etcdctl,etcdutl}/v3
        mv "$dir/server" "$dir/etcd"
        cp "$module/go.mod" "$dir"
    done
    export KEELSON_ETCD_DIR=$cache/etcd-3.7 KEELSON_ETCD35_DIR=$cache/etcd-3.5
}

# For the etcd-client crate, a dev-dependency.
install_protoc() { apt_install libprotobuf-dev protobuf-compiler; }

install_server_test_tools() {
    install_protoc
    apt_install iproute2 libfaketime mount openssl
    python3 -m pip --version >/dev/null 2>&1 || apt_install python3-pip
    .ci/fetch-promtool >/dev/null

    # etcd3 0.12.0 needs tenacity before 7 for its locks, and protobuf before 4 for its generated code.
    local dir wheels=(etcd3==0.12.0 grpcio==1.85.1 protobuf==3.20.3 six==1.17.0 tenacity==6.3.1
        typing_extensions==4.16.0)
    dir=$cache/python-etcd3-0.12.0-$(python3 -c 'import sys; print("py%d.%d" % sys.version_info[:2])')
    if [ ! -d "$dir" ]; then
        say "downloading the Python client etcd3 from PyPI"
        rm -rf "$dir.tmp"
        python3 -m pip install -q --disable-pip-version-check --root-user-action=ignore --no-deps \
            --target "$dir.tmp" "${wheels[@]}" >&2
        mv "$dir.tmp" "$dir"
    fi
    export KEELSON_PYTHON_ETCD3=$dir
}
