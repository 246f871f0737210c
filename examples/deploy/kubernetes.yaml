# Three nodes in Kubernetes. Push the image of the Dockerfile to your registry, and name it below. Then:
#
#   kubectl create secret generic raftline --from-literal=secret="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply --filename examples/deploy/kubernetes.yaml
#   kubectl exec raftline-0 -- raftline status
#
# Programs in the cluster reach it at raftline:7001, once there is a user for them:
#
#   kubectl exec --stdin --tty raftline-0 -- raftline user set admin --all
#   kubectl exec raftline-0 -- raftline access on

# Where the nodes find each other, ready or not.
apiVersion: v1
kind: Service
metadata:
  name: raftline-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: raftline }
  ports:
    - { name: raftline, port: 7001 }
---
# Where clients find those that are ready.
apiVersion: v1
kind: Service
metadata:
  name: raftline
spec:
  selector: { app: raftline }
  ports:
    - { name: raftline, port: 7001 }
    - { name: http, port: 7080 }
---
# Two of three have to stay while machines are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftline
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: raftline }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftline
spec:
  serviceName: raftline-nodes
  replicas: 3
  # They need each other to become ready, so they start together. Upgrades still go one by one.
  podManagementPolicy: Parallel
  # A restarted node that cannot catch up turns unready within this time, which stops the rollout.
  minReadySeconds: 30
  selector:
    matchLabels: { app: raftline }
  template:
    metadata:
      labels: { app: raftline }
      annotations:
        prometheus.io/scrape: 'true'
        prometheus.io/port: '7080'
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: { runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000 }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: raftline }
      containers:
        - name: raftline
          image: raftline
          env:
            - name: RAFTLINE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: RAFTLINE_NODES
              value: raftline-0=raftline-0.raftline-nodes:7001,raftline-1=raftline-1.raftline-nodes:7001,raftline-2=raftline-2.raftline-nodes:7001
            - { name: RAFTLINE_LISTEN, value: '0.0.0.0:7001' }
            - { name: RAFTLINE_HTTP, value: '0.0.0.0:7080' }
            - { name: RAFTLINE_SECRET_FILE, value: /etc/raftline/secret }
            - { name: RAFTLINE_LOG_FORMAT, value: json }
          ports:
            - { name: raftline, containerPort: 7001 }
            - { name: http, containerPort: 7080 }
          # With TLS, add `scheme: HTTPS` to each probe.
          # A large log takes a while to read: ten minutes.
          startupProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /livez, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
          resources:
            requests: { cpu: 250m, memory: 512Mi }
            limits: { memory: 2Gi }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secret, mountPath: /etc/raftline, readOnly: true }
      volumes:
        - name: secret
          secret: { secretName: raftline }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
