# The image from the file millpond-VERSION-linux-ARCH.oci.tar of a release. docs/operations/install.md shows how to import it.
image:
  repository: docker.io/library/millpond
  tag: "" # default: the version of the chart
  pullPolicy: IfNotPresent

# A site: nodes to which devices publish, and which take over from each other.
site:
  enabled: true
  name: site
  # Install with 1. To add a node, increase it by 1 and give an invitation, as `helm install` explains.
  nodes: 1
  invitation: ""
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

# A cloud node, to which sites deliver.
cloud:
  enabled: false
  # One cloud node for each region, each independent of the others. Each key is the name of a region, and its value has a
  # nodeSelector. Default: a single cloud node without a region. values-three-regions.yaml is an example.
  regions: {}
  config: ""
  storage:
    size: 100Gi
    class: ""
  service:
    type: LoadBalancer
    http: 8080
    mqtt: 1883
  resources:
    requests: { cpu: 200m, memory: 256Mi }
    limits: { memory: 2Gi }
  nodeSelector: {}
