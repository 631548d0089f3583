# The file servers: `kubectl -n ringmaster scale statefulset fileserver --replicas 4` adds one.
apiVersion: v1
kind: Service
metadata:
  name: fileserver
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: ringmaster, part: fileserver}
  ports:
    - {name: members, port: 7403, targetPort: members}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fileserver
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ringmaster, part: fileserver}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fileserver
spec:
  serviceName: fileserver
  replicas: 3
  podManagementPolicy: Parallel
  # Lets the directory see that a server is back before a rollout stops the next one.
  minReadySeconds: 30
  selector:
    matchLabels: {app: ringmaster, part: fileserver}
  template:
    metadata:
      labels: {app: ringmaster, part: fileserver}
    spec:
      affinity:
        podAntiAffinity:
          # Keeps the copies of a file on different machines. For evaluation on a single machine, remove `affinity`
          # and set `min_copies = 1` in directory.toml.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: ringmaster, part: fileserver}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 7400
        runAsGroup: 7400
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # Creates a join token, which an already registered server ignores. The server process never sees the cluster
        # secret, but its machine does: see docs/operate/security.md.
        - name: secrets
          image: ringmaster
          command:
            - bash
            - -euc
            - |
              umask 077
              install -m 400 /run/given/cluster.secret /run/given/metrics.token /run/ringmaster/
              rm -f /run/ringmaster/join.token
              ringmaster join-token --secret-file /run/ringmaster/cluster.secret --out /run/ringmaster/join.token
              rm -f /run/ringmaster/cluster.secret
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
          command: [ringmaster, fileserver, --config, /etc/ringmaster/fileserver.toml]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: RINGMASTER__SERVER__ZONE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: RINGMASTER__SERVER__MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: RINGMASTER__SERVER__ADVERTISE, value: "https://$(POD).fileserver.ringmaster.svc.cluster.local:7403"}
          ports:
            - {name: members, containerPort: 7403}
            - {name: metrics, containerPort: 7500}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready once its copies count, so that a drain or rollout does not stop the other holder of a file before that.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext: *nothing
          volumeMounts:
            - {name: configuration, mountPath: /etc/ringmaster, readOnly: true}
            - {name: secrets, mountPath: /run/ringmaster, readOnly: true}
            - {name: data, mountPath: /var/lib/ringmaster}
      volumes:
        - name: configuration
          configMap: {name: fileserver}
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
          requests: {storage: 100Gi}
