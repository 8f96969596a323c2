# shellcheck shell=bash
# The cache directory and the installers that the other scripts share.

cache="${XDG_CACHE_HOME:-$HOME/.cache}/keelson"
mkdir -p "$cache"

say() { printf '== %s\n' "$*" >&2; }

die() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

as_root() { # COMMAND...
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        command -v sudo >/dev/null || die "sudo not found; run as root: $*"
        sudo "$@"
    fi
}

apt_install() { # PACKAGE...
    local package missing=()
    command -v dpkg-query >/dev/null || die "this script needs Debian; see docs/install.md for other systems"
    for package; do
        [[ $(dpkg-query -W -f ' ${db:Status-Status}' "$package" 2>/dev/null) == *" installed"* ]] ||
            missing+=("$package")
    done
    ((${#missing[@]})) || return 0
    say "installing Debian packages: ${missing[*]}"
    as_root apt-get update -q >&2
    as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -q --no-install-recommends "${missing[@]}" >&2
}

# Fails if no conda client is installed or conda-forge lacks the package.
conda_install() { # PREFIX SPEC
    local conda
    conda=$(command -v micromamba || command -v mamba || command -v conda) || return 1
    say "downloading $2 from conda-forge"
    rm -rf "$1"
    "$conda" create -y -q -p "$1" --override-channels -c conda-forge "$2" >&2
}

# Compiles a cargo subcommand. It is not optimized, because the build takes longer than its runs.
cargo_install() { # PREFIX CRATE VERSION
    say "compiling $2 $3 (once, a few minutes)"
    env -u CARGO_TARGET_DIR -u RUSTFLAGS CARGO_PROFILE_DEV_DEBUG=false PATH="$PATH:$1/bin" \
        cargo install --locked --debug --root "$1" "$2@$3" >&2
}
