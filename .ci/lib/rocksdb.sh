# shellcheck shell=bash
# Provides RocksDB outside cargo, so that all profiles share one copy: conda-forge's shared library if
# available, otherwise (or with KEELSON_ROCKSDB=source) a static library compiled here.

rocksdb_crate=$(grep -A1 '^name = "librocksdb-sys"' Cargo.lock | grep -oP '^version = "\K[^"]+')
rocksdb_prebuilt="${cache:?}/rocksdb/${rocksdb_crate#*+}-conda-forge-$(uname -m)"
rocksdb_compiled() { echo "$cache/rocksdb/$rocksdb_crate-lz4-O3-g++$(g++ -dumpversion)-$(uname -m)"; }

install_rocksdb() {
    apt_install libclang-dev # for bindgen
    case ${KEELSON_ROCKSDB:-} in
    source) ;;
    '')
        [[ ! -d $rocksdb_prebuilt/link && ! -d $(rocksdb_compiled) ]] || return 0
        if conda_install "$rocksdb_prebuilt" "rocksdb=${rocksdb_crate#*+}=*default"; then
            # The linker sees only these two, so that no other library of the prefix replaces the system's.
            mkdir "$rocksdb_prebuilt/link.tmp"
            ln -s ../lib/librocksdb.so ../lib/libstdc++.so "$rocksdb_prebuilt/link.tmp"
            mv "$rocksdb_prebuilt/link.tmp" "$rocksdb_prebuilt/link"
            return
        fi
        say "no prebuilt RocksDB: that needs micromamba, mamba or conda, and access to conda-forge"
        ;;
    *) die "KEELSON_ROCKSDB must be unset or \"source\", not \"$KEELSON_ROCKSDB\"" ;;
    esac
    [ -d "$(rocksdb_compiled)" ] || compile_rocksdb "$(rocksdb_compiled)"
}

compile_rocksdb() { # DIRECTORY
    say "compiling RocksDB ${rocksdb_crate#*+} (once, about 25 minutes on two cores)"
    local build=$1.build manifest
    rm -rf "$build" && mkdir -p "$build/src" "$build/out"
    cat >"$build/Cargo.toml" <<TOML
[package]
name = "rocksdb-archive"
version = "0.0.0"
edition = "2024"
[dependencies]
librocksdb-sys = { version = "=${rocksdb_crate%%+*}", default-features = false, features = ["static", "lz4", "bindgen-runtime"] }
[workspace]
TOML
    : >"$build/src/lib.rs"
    cp Cargo.lock "$build" # pins the build dependencies
    env -u ROCKSDB_LIB_DIR -u ROCKSDB_INCLUDE_DIR -u ROCKSDB_STATIC \
        cargo build --release --manifest-path "$build/Cargo.toml" --target-dir "$build/target" >&2
    manifest=$(cargo metadata --format-version 1 --manifest-path "$build/Cargo.toml" |
        grep -oP '"manifest_path":"\K[^"]*/librocksdb-sys-[^"]*')
    cp "$build"/target/release/build/librocksdb-sys-*/out/librocksdb.a "$build/out"
    cp -r "${manifest%/*}/rocksdb/include" "$build/out"
    mv "$build/out" "$1" # last, so that an interrupted build never looks finished
    rm -rf "$build"
}

export_rocksdb() {
    if [ "${KEELSON_ROCKSDB:-}" != source ] && [ -d "$rocksdb_prebuilt/link" ]; then
        export ROCKSDB_LIB_DIR="$rocksdb_prebuilt/link" ROCKSDB_INCLUDE_DIR="$rocksdb_prebuilt/include"
        local rpath="-Clink-arg=-Wl,-rpath,$rocksdb_prebuilt/lib"
        [[ ${RUSTFLAGS:-} == *"$rpath"* ]] || export RUSTFLAGS="${RUSTFLAGS:+$RUSTFLAGS }$rpath"
        [[ ${RUSTDOCFLAGS:-} == *"$rpath"* ]] || export RUSTDOCFLAGS="${RUSTDOCFLAGS:+$RUSTDOCFLAGS }$rpath"
    else
        ROCKSDB_LIB_DIR=$(rocksdb_compiled)
        export ROCKSDB_LIB_DIR ROCKSDB_INCLUDE_DIR="$ROCKSDB_LIB_DIR/include" ROCKSDB_STATIC=1
    fi
}
