#!/bin/sh
# Runs the test's scripts in the virtual machine. Each line of input is a script in base64.
# Each line of output is an exit code and the script's output in base64. The first reports the boot.
stty raw -echo
echo "0 "
while read -r script; do
    echo "$script" | base64 -d >/run/agent.sh
    bash -e -o pipefail /run/agent.sh </dev/null >/run/agent.out 2>&1
    echo "$? $(base64 -w 0 /run/agent.out)"
done
