# The directory nodes, and the Service that users connect to.
apiVersion: v1
kind: Service
metadata:
  name: ringmaster
spec:
  selector: {app: ringmaster, part: directory}
  ports:
    - {name: http, port: 7400, targetPort: http}
    - {name: s3, port: 7401, targetPort: s3}
---
# Gives each node a DNS name, such as directory-1.directory.ringmaster.svc.cluster.local. Always use the full name:
# outside the namespace, directory-1.directory is a name below a public top-level domain.
apiVersion: v1
kind: Service
metadata:
  name: directory
spec:
  clusterIP: None
  # A node is ready only with a quorum, so the nodes must resolve each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: ringmaster, part: directory}
  ports:
    - {name: peers, port: 7402, targetPort: peers}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: directory
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ringmaster, part: directory}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: directory
spec:
  serviceName: directory
  replicas: 3
  # Nodes are numbered from 1.
  ordinals: {start: 1}
  # With ordered startup, the first pod would wait forever for a quorum.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: ringmaster, part: directory}
  template:
    metadata:
      labels: {app: ringmaster, part: directory}
    spec:
      affinity:
        podAntiAffinity:
          # Losing two nodes at once loses the quorum. For evaluation on a single machine, remove `affinity`.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: ringmaster, part: directory}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A stopping node transfers leadership and finishes the requests in flight.
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 7400
        runAsGroup: 7400
        fsGroup: 7400
        # The default policy makes the volume group-readable at each start, and the node refuses group-readable secrets.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # Kubernetes mounts secrets group-readable. This container makes copies that only the owner can read.
        - name: secrets
          image: ringmaster
          command: [install, -m, "400", /run/given/cluster.secret, /run/given/metrics.token, /run/ringmaster/]
          securityContext: &nothing
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: given, mountPath: /run/given, readOnly: true}
            - {name: secrets, mountPath: /run/ringmaster}
      containers:
        - name: ringmaster
          image: ringmaster
          command: [ringmaster, directory, --config, /etc/ringmaster/directory.toml]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: RINGMASTER__NODE__ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - {name: RINGMASTER__NODE__ADVERTISE, value: "http://$(POD).directory.ringmaster.svc.cluster.local:7400"}
            - {name: RINGMASTER__NODE__PEER_ADVERTISE, value: "https://$(POD).directory.ringmaster.svc.cluster.local:7402"}
          ports:
            - {name: http, containerPort: 7400}
            - {name: s3, containerPort: 7401}
            - {name: peers, containerPort: 7402}
            - {name: metrics, containerPort: 7500}
          # After a power failure, the index may take minutes to open.
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: 250m, memory: 512Mi}
          securityContext: *nothing
          volumeMounts:
            - {name: configuration, mountPath: /etc/ringmaster, readOnly: true}
            - {name: secrets, mountPath: /run/ringmaster, readOnly: true}
            - {name: data, mountPath: /var/lib/ringmaster}
      volumes:
        - name: configuration
          configMap: {name: directory}
        - name: given
          secret: {secretName: ringmaster}
        - name: secrets
          emptyDir: {medium: Memory}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
