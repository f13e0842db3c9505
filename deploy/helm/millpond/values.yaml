# The image from the file millpond-VERSION-linux-ARCH.oci.tar of a release. docs/operations/install.md shows how to import it.
image:
  repository: docker.io/library/millpond
  tag: "" # default: the version of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: [] # such as [{ name: registry }]

# A site: nodes to which devices publish, and which take over from each other.
site:
  enabled: true
  name: site
  # Install with 1. To add nodes, increase it and give an invitation, as `helm install` explains.
  nodes: 1
  # A pod without an identity joins with it: a new one, or one that has lost its volume.
  invitation: ""
  # The administrator's token at all nodes. Default: each node draws its own, for commands in its pod.
  adminToken: ""
  # Configuration in TOML, without listeners and data directory. It is stored in a Secret, so it may contain [[auth.users]].
  config: |
    [[windows]]
    name = "per-minute"
    size = "1m"
  storage:
    size: 10Gi # more than the limits in [retention], for the node and for each replica
    class: "" # default: that of the cluster
  service:
    type: LoadBalancer
    http: 8080
    mqtt: 1883
  resources:
    requests: { cpu: 100m, memory: 128Mi }
    limits: { memory: 512Mi }
  nodeSelector: {}
  # Added to the node's container and its pod, in the form of Kubernetes.
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []

# A cloud node, to which sites deliver.
cloud:
  enabled: false
  # One cloud node for each region, each independent of the others. Each key is the name of a region, and its value has a
  # nodeSelector. Default: a single cloud node without a region. values-three-regions.yaml is an example.
  regions: {}
  # HOST:PORT at which sites reach the cloud, for its tickets. Default: the name of its service within the cluster.
  address: ""
  adminToken: ""
  config: ""
  storage:
    size: 100Gi
    class: ""
  service:
    type: LoadBalancer
    http: 8080
    mqtt: 1883
    site: 7800 # UDP and TCP; many proxies permit only 443
  resources:
    requests: { cpu: 200m, memory: 256Mi }
    limits: { memory: 2Gi }
  nodeSelector: {}
  # Added to the node's container and its pod, in the form of Kubernetes.
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []
