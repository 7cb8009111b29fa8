# A kubeadm patch that runs Skein in the etcd static pod, with kubeadm's own flags and probes.
- op: replace
  path: /spec/containers/0/image
  value: registry.example.com/skein:0.1.0
- op: replace
  path: /spec/containers/0/command/0
  value: skein
# The data directory and the keys belong to root.
- op: add
  path: /spec/containers/0/securityContext
  value: { runAsUser: 0, runAsGroup: 0 }
