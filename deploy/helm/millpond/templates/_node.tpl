{{- /* Everything for one StatefulSet. The context has root, name, role (edge or cloud), region, nodes, and the role's values as of. */ -}}
{{- define "millpond.nodes" -}}
{{- $labels := printf "app.kubernetes.io/name: millpond\napp.kubernetes.io/instance: %s\napp.kubernetes.io/component: %s" .root.Release.Name .name -}}
{{- $config := printf "%s\n%s" (.root.Files.Get "files/node.toml") .of.config -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}
  labels: {{- $labels | nindent 4 }}
stringData:
  node.toml: {{ $config | toJson }}
  # An upgrade keeps the token.
  {{- $kept := dig "data" "admin.token" "" (lookup "v1" "Secret" .root.Release.Namespace .name) }}
  admin.token: {{ if $kept }}{{ b64dec $kept | quote }}{{ else }}{{ randAlphaNum 43 | quote }}{{ end }}
---
# The addresses of the nodes, for each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}-nodes
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports:
    - { name: site, port: 7800, protocol: UDP }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  labels: {{- $labels | nindent 4 }}
spec:
  type: {{ .of.service.type }}
  selector: {{- $labels | nindent 4 }}
  ports:
    - { name: http, port: {{ .of.service.http }}, targetPort: http }
    - { name: mqtt, port: {{ .of.service.mqtt }}, targetPort: mqtt }
    {{- if eq .role "cloud" }}
    - { name: site, port: 7800, targetPort: site, protocol: UDP }
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .name }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $labels | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .name }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: {{ .nodes }}
  serviceName: {{ .name }}-nodes
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations:
        # A changed configuration restarts the nodes, one by one.
        checksum/config: {{ sha256sum $config }}
    spec:
      {{- include "millpond.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      containers:
        - {{ include "millpond.container" . | indent 10 | trim }}
          args:
            - {{ .role }}
            - --config=/etc/millpond/node.toml
            - --set=node.name=$(POD_NAME)
            - --set=site.advertise=$(POD_IP):7800
            - --set=site.seeds=["{{ .name }}-nodes:7800"]
            {{- if eq .role "cloud" }}
            - --name={{ .name }}
            {{- end }}
            {{- with .region }}
            - --set=cloud.region={{ . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: mqtt, containerPort: 1883 }
            - { name: site, containerPort: 7800, protocol: UDP }
          # After a crash, the node reads its journal before it responds. Readiness can also depend on peers.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: { path: /readyz, port: http }
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 20
            timeoutSeconds: 5
          resources: {{- toYaml .of.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/millpond }
            - { name: config, mountPath: /etc/millpond/node.toml, subPath: node.toml, readOnly: true }
            - { name: config, mountPath: /var/lib/millpond/admin.token, subPath: admin.token, readOnly: true }
      volumes:
        - name: config
          secret: { secretName: {{ .name }}, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "millpond.claim" . | nindent 8 }}
{{- end }}

{{- define "millpond.pod" -}}
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with .of.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
# Nodes of a site are on different machines, if there are enough.
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: { app.kubernetes.io/instance: {{ .root.Release.Name }}, app.kubernetes.io/component: {{ .name }} }
{{- end }}

{{- define "millpond.container" -}}
name: millpond
image: {{ .root.Values.image.repository }}:{{ .root.Values.image.tag | default .root.Chart.AppVersion }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "millpond.claim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests: { storage: {{ .of.storage.size }} }
{{- with .of.storage.class }}
storageClassName: {{ . }}
{{- end }}
{{- end }}
