# Made from deploy/helm/raftcask by "make manifests". docs/kubernetes.md says how to use it.
# A node with an empty volume reads its pod and its claim. If the claim is new, the node heals at once.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftcask-node
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftcask-node
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
rules:
  - {"apiGroups":[""],"resourceNames":["raftcask-0","data-raftcask-0","raftcask-1","data-raftcask-1","raftcask-2","data-raftcask-2"],"resources":["pods","persistentvolumeclaims"],"verbs":["get"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raftcask-node
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: raftcask-node}
subjects:
  - {kind: ServiceAccount, name: raftcask-node, namespace: "raftcask"}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftcask
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: raftcask
      app.kubernetes.io/instance: "raftcask"
      app.kubernetes.io/component: node
---
# Creates the cluster. If a cluster exists, it changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: raftcask-init-bd1eed6a
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
    app.kubernetes.io/component: init
spec:
  template:
    metadata:
      labels:
        app.kubernetes.io/name: raftcask
        app.kubernetes.io/instance: "raftcask"
        app.kubernetes.io/component: init
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      restartPolicy: Never
      containers:
        - name: init
          image: "raftcask:latest"
          imagePullPolicy: IfNotPresent
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: RAFTCASK_PASSWORD_FILE
              value: /etc/raftcask/password
          args:
            - cluster
            - init
            - --addr=raftcask-0.raftcask-nodes.raftcask.svc.cluster.local:7379,raftcask-1.raftcask-nodes.raftcask.svc.cluster.local:7379,raftcask-2.raftcask-nodes.raftcask.svc.cluster.local:7379
            - --nodes=3
            - --wait=10m
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: credentials, mountPath: /etc/raftcask, readOnly: true}
      volumes:
        - name: credentials
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: "raftcask"
                  items:
                    - {key: password, path: password}
---
# For clients: leads to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: raftcask
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
    app.kubernetes.io/component: node
  ports:
    - {name: resp, port: 7379, targetPort: resp}
    - {name: http, port: 8379, targetPort: http}
---
# Gives each node its name.
apiVersion: v1
kind: Service
metadata:
  name: raftcask-nodes
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other to become ready
  selector:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
    app.kubernetes.io/component: node
  ports:
    - {name: resp, port: 7379, targetPort: resp}
    - {name: http, port: 8379, targetPort: http}
---
# These manifests were made without access to Kubernetes, so they cannot do what "helm install" and "helm upgrade" do:
# - They make no Secret. Create raftcask, with the keys "secret" and "password".
# - They restore no backup.
# - They run "cluster init" again whenever its Job changes, unless init.enabled is false.
# - Unless your tool runs Helm's hooks, they remove no members: run "raftcask cluster remove" before you lower replicas.
# docs/kubernetes.md has the steps, under "Without Helm's hooks".
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftcask
  namespace: "raftcask"
  labels:
    app.kubernetes.io/name: raftcask
    app.kubernetes.io/instance: "raftcask"
    app.kubernetes.io/component: node
spec:
  replicas: 3
  serviceName: raftcask-nodes
  podManagementPolicy: Parallel # no node is ready before a majority runs
  selector:
    matchLabels:
      app.kubernetes.io/name: raftcask
      app.kubernetes.io/instance: "raftcask"
      app.kubernetes.io/component: node
  template:
    metadata:
      labels:
        app.kubernetes.io/name: raftcask
        app.kubernetes.io/instance: "raftcask"
        app.kubernetes.io/component: node
    spec:
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: true
      serviceAccountName: raftcask-node
      serviceAccount: raftcask-node
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: raftcask
                  app.kubernetes.io/instance: "raftcask"
                  app.kubernetes.io/component: node
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: raftcask
              app.kubernetes.io/instance: "raftcask"
              app.kubernetes.io/component: node
      containers:
        - name: raftcask
          image: "raftcask:latest"
          imagePullPolicy: IfNotPresent
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: RAFTCASK_PASSWORD_FILE
              value: /etc/raftcask/password
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: RAFTCASK_ADDR # for kubectl exec
              value: $(POD_NAME).raftcask-nodes.raftcask.svc.cluster.local:7379
            - name: RAFTCASK_STARTED_BY_CHART # an empty node asks whether its claim is new
              value: "true"
          args:
            - serve
            - --id=$(POD_NAME)
            - --data=/data/raftcask
            - --secret-file=/etc/raftcask/secret
            - --join=raftcask-0.raftcask-nodes.raftcask.svc.cluster.local:10379,raftcask-1.raftcask-nodes.raftcask.svc.cluster.local:10379,raftcask-2.raftcask-nodes.raftcask.svc.cluster.local:10379,raftcask-nodes.raftcask.svc.cluster.local:10379
            # Clients get names, which a certificate can list. Nodes get addresses, which no DNS cache delays.
            - --resp-advertise=$(POD_NAME).raftcask-nodes.raftcask.svc.cluster.local:7379
            - --http-advertise=$(POD_NAME).raftcask-nodes.raftcask.svc.cluster.local:8379
            - --peer-advertise=[$(POD_IP)]:9379
            - --gossip-advertise=[$(POD_IP)]:10379
          ports:
            - {name: resp, containerPort: 7379}
            - {name: http, containerPort: 8379}
            - {name: peer, containerPort: 9379}
            - {name: gossip, containerPort: 10379}
            - {name: gossip-udp, containerPort: 10379, protocol: UDP}
          startupProbe: # a node answers when it has loaded its keys
            httpGet: {path: /livez, port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop: # the Service stops sending new connections meanwhile
              sleep:
                seconds: 3
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: credentials, mountPath: /etc/raftcask, readOnly: true}
      volumes:
        - name: credentials
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: "raftcask"
                  items:
                    - {key: password, path: password}
                    - {key: secret, path: secret}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: "10Gi"
