# docs/kubernetes.md says how to install, grow, shrink and repair a cluster.

# The number of nodes. Begin with 3 or 5, because all nodes of a new cluster vote.
# A lower number removes the highest pods from the cluster, disconnects their clients, and deletes their claims.
# A change restarts no other pod, unless the cluster was installed with fewer than three nodes.
replicas: 3

# No image is published. "make image" builds one; push it to a registry of your own.
image:
  repository: raftcask
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

# An existing Secret with the keys "secret" (for the nodes) and "password" (of the user default).
# The default is the name of the StatefulSet. If there is no such Secret, the installation makes it.
secretName: ""

tls:
  # An existing Secret with the keys tls.crt, tls.key and ca.crt. Clients must then use TLS.
  secretName: ""
  # Serve clients without TLS too, while TLS is added to a running cluster. See docs/hardening.md.
  optional: false

sentinel:
  # Answer as Redis Sentinels on port 26379.
  enabled: false
  # The name under which their clients ask for the master.
  name: mymaster

# A popped element that may not have reached its client returns to its key. See docs/queues.md#redelivery.
# Patterns of the keys whose elements must never return, such as semaphores.
atMostOnce: []
# Patterns of the keys that get the stricter rules for jobs. Sidekiq, Celery and RQ need none.
redeliver: []

etcd:
  # Serve etcd's API on port 2379.
  enabled: false

# The Service for clients. Nodes advertise the names of their pods, which resolve only inside Kubernetes.
# So outside Kubernetes, use a client for a single Redis.
service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  # Only nodes reach the ports of nodes, and only the chart's jobs and these clients the other ports.
  enabled: false
  # As "from" in a NetworkPolicy. The default is every pod of the namespace; add Prometheus if it is elsewhere.
  clients:
    - podSelector: {}

# These objects need the Prometheus Operator.
monitoring:
  podMonitor: false
  # A PrometheusRule with the alerts of docs/monitoring.md.
  rules: false
  # Labels by which your Prometheus selects both: {release: prometheus}
  labels: {}
  # An existing Secret with the keys "username" and "password". Without it, Prometheus logs in as default.
  secretName: ""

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

# Further variables and volumes of the nodes, in the form that a pod has them.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The user and the group of all pods. With "auto", the platform chooses both, as OpenShift does.
userId: 65532

rbac:
  # Nodes may read their pods and claims. While they run, hooks may delete surplus claims, and for a restore the StatefulSet.
  # Without these roles, a lower number of replicas is refused, and a pod with a new claim waits for ten minutes.
  create: true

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
  # A Job creates the cluster. Once the release has had a cluster, no upgrade runs it again.
  enabled: true

backup:
  # s3://BUCKET/PREFIX. With it, a CronJob makes backups there.
  bucket: ""
  # A Deployment copies every write to the bucket, in the place of the CronJob.
  continuous: false
  # Public keys of age. Without any, the bucket's backups are not encrypted.
  encryptTo: []
  # How far back a restore from the bucket or the claim must reach, such as 30d. The default is the last value, at first 7d.
  keep: ""
  # An existing Secret with AWS's variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL.
  secretName: ""
  # An existing ServiceAccount, for a web identity.
  serviceAccountName: ""
  # Ask the cloud's metadata service for credentials: the role of the machine, or EKS Pod Identity.
  instanceRole: false
  # The id of this cluster, if another one has backed up to the same prefix, as after a restore. In any other cluster it has no effect.
  owner: ""
  # Further flags of "raftcask backup": [--s3-sse=aws:kms]
  extraArgs: []
  # Further volumes of the backup and the restore, for the files that AWS_CA_BUNDLE or AWS_CONFIG_FILE name. For a private authority,
  # put AWS_CA_BUNDLE=/etc/bucket-ca/ca.crt into the Secret above, and set:
  #   extraVolumes: [{name: authority, secret: {secretName: bucket-ca}}]
  #   extraVolumeMounts: [{name: authority, mountPath: /etc/bucket-ca}]
  extraVolumes: []
  extraVolumeMounts: []

  # Instead of a bucket: an existing PersistentVolumeClaim. With it, each run of a CronJob adds a generation there.
  claimName: ""
  # The directory in that claim. A restore renames the old cluster's backup to DIRECTORY.before-NAME.
  directory: raftcask
  schedule: "17 * * * *"
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

restore:
  # A name that no earlier restore had, such as march-14, replaces the cluster by one from the backup. The value may stay.
  name: ""
  # s3://BUCKET/PREFIX, or a directory in backup.claimName, which the first pod's machine must be able to mount.
  # The default is where the backups go. For a second restore before you have set backup.owner, write
  # one cluster's folder: s3://BUCKET/PREFIX/CLUSTER-ID.
  from: ""
  # An existing Secret with the key key.txt, the private key of an encrypted backup.
  identitySecretName: ""
  # A revision or a time, as text. The default is the end of the backup.
  until: ""
  # An until or a from that an earlier restore has used is refused. To allow it, repeat the name here.
  # The chart forgets earlier restores if the namespace is lost.
  confirm: ""
