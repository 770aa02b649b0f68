# docs/kubernetes.md says how to install, grow, shrink and repair a cluster.

# The number of nodes. Before you lower it, remove the highest pods with "raftcask cluster remove".
replicas: 3

# No image is published. "make image" builds one; push it to a registry of your own.
image:
  repository: raftcask
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

# An existing Secret with the keys "secret" (for the nodes) and "password" (of the user default).
# The default is the name of the StatefulSet.
secretName: ""

tls:
  # An existing Secret with the keys tls.crt, tls.key and ca.crt. Clients must then use TLS.
  secretName: ""

etcd:
  # Serve etcd's API on port 2379.
  enabled: false

# Each node's volume. Kubernetes does not allow changes to these values after the installation.
storage:
  size: 10Gi
  className: "" # default: the cluster's default class

# A node sizes its buffers by the memory limit. All keys must fit into memory; values need not.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

# Further flags of "raftcask serve", without the dashes in front: {max-value-bytes: 16MiB}
settings: {}

zone:
  # The label of a pod that names its zone. From 1.35 on, Kubernetes copies topology.kubernetes.io/zone and
  # topology.kubernetes.io/region from the pod's machine. Before that, an admission webhook must set the label.
  fromLabel: ""

# required: no two nodes on one machine. preferred: they may share one, and fail together.
antiAffinity: required
nodeSelector: {}
tolerations: []
podAnnotations: {}
priorityClassName: ""
clusterDomain: cluster.local

init:
  # A Job founds the cluster. If a cluster exists, it changes nothing.
  enabled: true

backup:
  # s3://BUCKET/PREFIX. With it, a CronJob makes backups there.
  bucket: ""
  # A Deployment copies every write to the bucket, in the place of the CronJob.
  continuous: false
  # Public keys of age. Without any, the bucket's backups are not encrypted.
  encryptTo: []
  # How far back a restore from the bucket must reach, such as 30d. The default is the bucket's last value, at first 7d.
  keep: ""
  # An existing Secret with AWS's variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL.
  secretName: ""
  # An existing ServiceAccount, for a web identity.
  serviceAccountName: ""
  # Ask the cloud's metadata service for credentials: the role of the machine, or EKS Pod Identity.
  instanceRole: false

  # Instead of a bucket: an existing PersistentVolumeClaim. With it, a CronJob keeps a backup there up to date.
  claimName: ""
  # A directory takes the backups of one cluster. A restored cluster is a new one, so give it another directory.
  directory: raftcask
  schedule: "17 * * * *"
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

restore:
  # No node runs, and a Job fills the first node's volume from backup.bucket. Turn it off when the Job is complete.
  enabled: false
  # An existing Secret with the key key.txt, the private key of an encrypted backup.
  identitySecretName: ""
  # A revision or a time, as text. The default is the end of the backup.
  until: ""
