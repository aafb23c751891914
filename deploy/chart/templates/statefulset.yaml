{{- if not .Values.restore.file }}
{{- $name := include "shoal.name" . }}
{{- $scheme := include "shoal.scheme" . }}
{{- /* Kubernetes refuses any change of volumeClaimTemplates, so a running StatefulSet keeps its own. */}}
{{- $persistence := .Values.persistence }}
{{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- $persistence = dict "size" .spec.resources.requests.storage "storageClass" .spec.storageClassName }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node" (dict "app.kubernetes.io/version" .Chart.AppVersion)) | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # The first start needs all nodes. Updates still go one by one.
  podManagementPolicy: Parallel
  # Time for the Service to use a restarted node, before the next one stops.
  minReadySeconds: 5
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: {{- include "shoal.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "shoal.labels" (list . "node" .Values.podLabels) | nindent 8 }}
      annotations:
        # A node reads its settings only when it starts.
        checksum/settings: {{ include "shoal.settings" . | sha256sum }}
        {{- with .Values.serviceAccount.annotations }}
        # A pod gets its role only when it is created.
        checksum/role: {{ toJson . | sha256sum }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "shoal.pod" (list . .Values) | nindent 6 }}
      {{- if .Values.serviceAccount.create }}
      serviceAccountName: {{ $name }}
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "shoal.selector" (list $ "node") | nindent 14 }}
        {{- end }}
        {{- end }}
      containers:
        - name: shoal
          {{- include "shoal.image" . | nindent 10 }}
          # Only a running pod knows its IP version, and [::] fails on a kernel without IPv6. extraEnv wins.
          command:
            - /bin/sh
            - -ec
            - |
              case $POD_IP in *:*)
                [ "$SHOAL_LISTEN" != 0.0.0.0:5000 ] || export SHOAL_LISTEN="[::]:5000"
                export SHOAL_PEER_LISTEN="${SHOAL_PEER_LISTEN:-[::]:5001}"
              esac
              exec shoal "$@"
            - shoal
          args: [serve, --config, /etc/shoal/config/shoal.toml]
          env:
            # The image sets the first two, and variables win over the file. Only a folder of the volume can be private.
            - { name: SHOAL_DATA_DIR, value: /var/lib/shoal/data }
            - { name: SHOAL_LISTEN, value: "0.0.0.0:5000" }
            # These three are also for `kubectl exec POD -- shoal …`.
            - { name: TMPDIR, value: /var/lib/shoal }
            - { name: SHOAL_CLUSTER_KEY_FILE, value: /etc/shoal/keys/cluster.key }
            - { name: SHOAL_URL, value: "{{ $scheme }}://127.0.0.1:5000" }
            - name: SHOAL_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - { name: SHOAL_PEER_ADDRESSES, value: "$(SHOAL_NAME).{{ include "shoal.peersHost" . }}:5001" }
            {{- include "shoal.zone" . | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - { name: registry, containerPort: 5000, protocol: TCP }
            - { name: tcp-peers, containerPort: 5001, protocol: TCP }
            - { name: udp-peers, containerPort: 5001, protocol: UDP }
          {{- include "shoal.probes" (printf "port: registry, scheme: %s" (upper $scheme)) | nindent 10 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "shoal.restricted" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: data, mountPath: /var/lib/shoal }
            - { name: config, mountPath: /etc/shoal/config, readOnly: true }
            - { name: keys, mountPath: /etc/shoal/keys, readOnly: true }
            {{- if include "shoal.tlsSecretName" . }}
            - { name: tls, mountPath: /etc/shoal/tls, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ $name }} }
        - name: keys
          secret:
            secretName: {{ include "shoal.secretName" . }}
            items:
              - { key: cluster.key, path: cluster.key }
              - { key: root-password, path: root-password }
        {{- with include "shoal.tlsSecretName" . }}
        - name: tls
          secret: { secretName: {{ . }} }
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec: {{- include "shoal.claim" $persistence | nindent 8 }}
{{- end }}
