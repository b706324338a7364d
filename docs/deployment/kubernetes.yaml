# Three nodes with TLS.  Needs the secret dsdb-certs, and your own name of the image.
apiVersion: v1
kind: Service
metadata:
  name: dsdb
spec:
  # Gives each pod its name, such as dsdb-0.dsdb.  Nodes must find each other before they are ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: dsdb}
  ports:
    - {name: sql, port: 7432}
    - {name: https, port: 7480}
---
apiVersion: v1
kind: Service
metadata:
  name: dsdb-clients
spec:
  selector: {app: dsdb}
  ports:
    - {name: sql, port: 7432}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dsdb
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: dsdb}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dsdb
spec:
  serviceName: dsdb
  replicas: 3
  # No node is ready without a quorum, so all must start together.
  podManagementPolicy: Parallel
  # A node is ready before it has the writes that it missed.  So you restart the pods, after `dsdb node upgrade-check`.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: dsdb}
  template:
    metadata:
      labels: {app: dsdb}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, fsGroup: 10001, fsGroupChangePolicy: OnRootMismatch}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: dsdb}
      containers:
        - name: dsdb
          image: dsdb
          imagePullPolicy: IfNotPresent
          args: [start, --postgres, "18", --wait-for-init, --join, "dsdb-0.dsdb:7432,dsdb-1.dsdb:7432,dsdb-2.dsdb:7432"]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: DSDB_ADVERTISE, value: "$(POD_NAME).dsdb:7432"}
            - {name: DSDB_NODE_CERTS_DIR, value: /etc/dsdb/certs}
            - {name: DSDB_LOG_FORMAT, value: json}
            - {name: DSDB_CACHE, value: "512"}
          ports:
            - {name: sql, containerPort: 7432}
            - {name: https, containerPort: 7480}
          resources:
            requests: {cpu: "1", memory: 6Gi}
            limits: {memory: 6Gi}
          startupProbe:
            httpGet: {path: /health/live, port: https, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /health/live, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: https, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/dsdb}
            - {name: certs, mountPath: /etc/dsdb/certs, readOnly: true}
      volumes:
        - name: certs
          secret: {secretName: dsdb-certs, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
