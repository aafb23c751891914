{{- if and .Values.edge.enabled (not .Values.restore.file) }}
{{- $name := printf "%s-edge" (include "shoal.name" .) }}
{{- $edge := .Values.edge }}
{{- $url := printf "http://127.0.0.1:%d" (int $edge.port) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ include "shoal.edgeNamespace" . | quote }}
  labels: {{- include "shoal.labels" (list . "edge") | nindent 4 }}
data:
  shoal.toml: | {{- include "shoal.edgeSettings" . | nindent 4 }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  namespace: {{ include "shoal.edgeNamespace" . | quote }}
  labels: {{- include "shoal.labels" (list . "edge" (dict "app.kubernetes.io/version" .Chart.AppVersion)) | nindent 4 }}
spec:
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: { maxUnavailable: {{ toJson $edge.maxUnavailable }} }
  selector:
    matchLabels: {{- include "shoal.selector" (list . "edge") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "shoal.labels" (list . "edge" $edge.podLabels) | nindent 8 }}
      annotations:
        checksum/settings: {{ include "shoal.edgeSettings" . | sha256sum }}
        kubectl.kubernetes.io/default-container: shoal
        {{- with $edge.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "shoal.pod" (list . $edge) | nindent 6 }}
      # Host ports fail with some network plugins, and other pods start only after the plugin's own images were pulled.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      # More than the default stop_timeout of 30 s.
      terminationGracePeriodSeconds: 45
      {{- with $edge.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      initContainers:
        # fsGroup does not apply to a folder of the host.
        - name: data
          {{- include "shoal.image" . | nindent 10 }}
          command: [chown, "65532:65532", /var/lib/shoal]
          resources: {{- toYaml $edge.resources | nindent 12 }}
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [CHOWN] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/shoal }
      containers:
        - name: shoal
          {{- include "shoal.image" . | nindent 10 }}
          # As for full nodes. HTTP stays on 127.0.0.1, which machines in an IPv6-only network have too.
          command:
            - /bin/sh
            - -ec
            - |
              host=$HOST_IP
              case $host in *:*)
                host="[$host]"
                export SHOAL_PEER_LISTEN="${SHOAL_PEER_LISTEN:-[::]:{{ $edge.peerPort }}}"
              esac
              export SHOAL_PEER_ADDRESSES="${SHOAL_PEER_ADDRESSES-$host:{{ $edge.peerPort }}}"
              exec shoal "$@"
            - shoal
          args: [serve, --config, /etc/shoal/config/shoal.toml, --cluster-key-file, /etc/shoal/keys/edge.key]
          env:
            - name: FOLDER
              valueFrom: { secretKeyRef: { name: {{ include "shoal.secretName" . }}, key: edge-folder } }
            - { name: SHOAL_DATA_DIR, value: "/var/lib/shoal/$(FOLDER)" }
            - { name: SHOAL_LISTEN, value: "127.0.0.1:{{ $edge.port }}" }
            - { name: SHOAL_URL, value: {{ quote $url }} }
            - name: SHOAL_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: HOST_IP
              valueFrom: { fieldRef: { fieldPath: status.hostIP } }
            {{- include "shoal.zone" . | nindent 12 }}
            {{- with $edge.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          # The scheduler starts no second edge while these are taken, so an old pod cannot remove a new one's files.
          ports:
            - { name: tcp-peers, containerPort: {{ $edge.peerPort }}, protocol: TCP }
            - { name: udp-peers, containerPort: {{ $edge.peerPort }}, protocol: UDP }
          {{- include "shoal.probes" (printf "host: 127.0.0.1, port: %d" (int $edge.port)) | nindent 10 }}
          resources: {{- toYaml $edge.resources | nindent 12 }}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            {{- include "shoal.restricted" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: data, mountPath: /var/lib/shoal }
            - { name: config, mountPath: /etc/shoal/config, readOnly: true }
            - { name: keys, mountPath: /etc/shoal/keys, readOnly: true }
            {{- with $edge.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if $edge.containerd.configure }}
        # Keeps containerd's files while the pod runs, and restores the former ones when it ends. A hook of Helm would
        # miss `edge.enabled=false`, a changed nodeSelector and `kubectl delete`.
        - name: containerd
          {{- include "shoal.image" . | nindent 10 }}
          command:
            - /bin/sh
            - -ec
            - |
              {{- if $edge.containerd.noFallback }}
              # The files stay: a restart looks like a removal from here, and must not open a way past the edge.
              trap 'exit 0' TERM
              {{- else }}
              trap 'shoal edge containerd uninstall --dir "$HOSTS_DIR"; exit 0' TERM
              {{- end }}
              {{- if $edge.loginSecret }}
              # Kubernetes replaces the files when the Secret changes.
              while :; do
                login=$(cat /etc/shoal/login/username /etc/shoal/login/password)
                if [ "$login" != "$installed" ]; then
                  shoal edge containerd install "$@" --login "$(cat /etc/shoal/login/username)" --secret /etc/shoal/login/password
                  installed=$login
                fi
                sleep 10 & wait
              done
              {{- else }}
              shoal edge containerd install "$@"
              sleep infinity & wait
              {{- end }}
            - containerd
          args:
            - --node={{ $url }}
            - --dir={{ $edge.containerd.hostsDir }}
            - --config={{ $edge.containerd.configFile }}
            - --prune
            {{- if $edge.containerd.noFallback }}
            - --no-fallback
            {{- end }}
            {{- range .Values.hostNames }}
            - --own-name={{ . }}
            {{- end }}
            {{- range $edge.registries }}
            - {{ quote . }}
            {{- end }}
          env:
            - { name: HOSTS_DIR, value: {{ quote $edge.containerd.hostsDir }} }
          resources:
            requests: { cpu: 1m, memory: 8Mi }
            limits: { memory: 128Mi }
          securityContext:
            # The owner of containerd's files.
            runAsUser: 0
            {{- include "shoal.restricted" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: containerd, mountPath: {{ dir $edge.containerd.configFile | quote }}, readOnly: true }
            - { name: hosts, mountPath: {{ quote $edge.containerd.hostsDir }} }
            {{- if $edge.loginSecret }}
            - { name: login, mountPath: /etc/shoal/login, readOnly: true }
            {{- end }}
        {{- end }}
      volumes:
        - name: data
          hostPath: { path: {{ quote $edge.dataDir }}, type: DirectoryOrCreate }
        - name: config
          configMap: { name: {{ $name }} }
        # Never the cluster key: with it, whoever takes a machine could join as a full node.
        - name: keys
          secret:
            secretName: {{ include "shoal.secretName" . }}
            items:
              - { key: edge.key, path: edge.key }
        {{- if $edge.containerd.configure }}
        - name: containerd
          hostPath: { path: {{ dir $edge.containerd.configFile | quote }}, type: DirectoryOrCreate }
        - name: hosts
          hostPath: { path: {{ quote $edge.containerd.hostsDir }}, type: DirectoryOrCreate }
        {{- with $edge.loginSecret }}
        - name: login
          secret:
            secretName: {{ . }}
            items:
              - { key: username, path: username }
              - { key: password, path: password }
        {{- end }}
        {{- end }}
        {{- with $edge.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
