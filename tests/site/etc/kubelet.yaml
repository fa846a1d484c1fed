kind: KubeletConfiguration
apiVersion: kubelet.config.k8s.io/v1beta1
staticPodPath: /etc/kubernetes/manifests

# There is no API server.
enableServer: false
authentication:
  webhook:
    enabled: false
authorization:
  mode: AlwaysAllow

# The machine has no cgroup controllers, and cannot change the kernel's settings.
cgroupsPerQOS: false
enforceNodeAllocatable: []
makeIPTablesUtilChains: false
oomScoreAdj: 0
featureGates:
  KubeletInUserNamespace: true

# The host's swap, memory and disks must not end a pod, or delete an image.
failSwapOn: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard:
  memory.available: 1Mi
