# Prepares a box for containerd and a kubelet, at each start: node-setup.sh POD_SUBNET PAUSE_IMAGE
mkdir -p /etc/containerd /etc/cni/net.d /etc/kubernetes/manifests

cat > /etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$2"
  restrict_oom_score_adj = true
  disable_apparmor = true
  disable_hugetlb_controller = true
  cni.bin_dir = "/usr/lib/cni"
END

cat > /etc/cni/net.d/10-box.conflist <<END
{
  "cniVersion": "1.0.0",
  "name": "box",
  "plugins": [{
    "type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
    "ipam": {
      "type": "host-local", "dataDir": "/run/cni-ipam", "subnet": "$1",
      "routes": [{ "dst": "0.0.0.0/0" }]
    }
  }]
}
END

# kubeadm relies on systemd to start the kubelet again until its files exist.
cat > /usr/local/sbin/keep-kubelet-running <<'END'
#!/bin/bash
while sleep 1; do
  [ -e /var/lib/kubelet/config.yaml ] || continue
  [ ! -e /run/kubelet.stopped ] || continue
  . /var/lib/kubelet/kubeadm-flags.env || continue
  kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf \
    --kubeconfig=/etc/kubernetes/kubelet.conf --config=/var/lib/kubelet/config.yaml \
    $KUBELET_KUBEADM_ARGS &
  echo $! > /run/kubelet.pid
  wait
done
END
chmod +x /usr/local/sbin/keep-kubelet-running

# This is a setting of the box's own network namespace.
echo 1 > /proc/sys/net/ipv4/ip_forward
