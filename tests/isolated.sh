#!/usr/bin/env bash
# Runs a test program without the caller's settings of AWS and of proxies. Cargo itself keeps them, for its downloads.
set -eu

for name in $(compgen -e); do
  case $name in
    AWS_LC_*) ;; # settings of the TLS library
    AWS_* | *_PROXY | *_proxy) unset "$name" ;;
  esac
done
export AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null AWS_EC2_METADATA_DISABLED=true
exec "$@"
