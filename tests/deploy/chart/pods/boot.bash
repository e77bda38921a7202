#!/usr/bin/env bash
# The first process of a host: boot.bash NAME ADDRESS FOLDER IMAGE...
#
# hosts.py runs it in the host's namespaces and cgroup. FOLDER has the host's settings, and is its only disk.
set -euo pipefail
name=$1 address=$2 folder=$3
shift 3

hostname "$name"
echo 1 >/proc/sys/net/ipv4/ip_forward

# What the daemons write goes to the host's disk or memory, and the machine's own files are read-only.
mount --bind "$folder" "$folder"
cd "$folder"
mount --bind lib /var/lib
mount --bind log /var/log
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev/shm
mount -o remount,bind,ro /
export TMPDIR=/run
# The kubelet's mounts must reach the containers. None reaches the machine, of which these mounts are slaves.
mount --make-rshared /

# A kubelet wants these settings of the kernel, and reads the kernel's log. It gets private files instead.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
    file=$(mktemp)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --bind /dev/null /dev/kmsg

containerd --config=containerd.toml &>>containerd.log &
for image in "$@"; do
    ctr --connect-timeout=60s --namespace=k8s.io images import "$image"
done
kube-proxy --config=kube-proxy.json &>>kube-proxy.log &
kubelet --config=kubelet.json --kubeconfig="$KUBECONFIG" --node-ip="$address" --housekeeping-interval=60s &>>kubelet.log &

# If a daemon ends, the whole host does, so that no test goes on with a part of it.
wait -n
