{{- if .Values.restore.file }}
{{- $name := include "shoal.name" . }}
{{- $isBucket := contains "://" .Values.restore.file }}
{{- if and $isBucket (not .Values.restore.keysSecret) }}
{{- fail "a bucket in restore.file needs restore.keysSecret, a Secret with the file recovery.key" }}
{{- end -}}
# The StatefulSet takes this claim for its first pod.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "node") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "shoal.claim" .Values.persistence | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "shoal.labels" (list . "restore") | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "shoal.labels" (list . "restore" .Values.podLabels) | nindent 8 }}
    spec:
      {{- include "shoal.pod" (list . .Values) | nindent 6 }}
      {{- if .Values.serviceAccount.create }}
      serviceAccountName: {{ $name }}
      {{- end }}
      restartPolicy: Never
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: restore
          {{- include "shoal.image" . | nindent 10 }}
          {{- if $isBucket }}
          {{- with .Values.restore }}
          command: [shoal, backup, restore, --recovery-key-file=/etc/shoal/keys/recovery.key]
          args:
            {{- range $flag, $value := dict "endpoint" .endpoint "bucket-region" .bucketRegion "backup" .backup }}
            {{- if $value }}
            - {{ printf "--%s=%s" $flag $value | quote }}
            {{- end }}
            {{- end }}
            {{- if .virtualHosted }}
            - --virtual-hosted
            {{- end }}
            {{- if not .loginSecret }}
            - --machine-role
            {{- end }}
            - {{ .file | quote }}
          {{- with .loginSecret }}
          envFrom:
            - secretRef: { name: {{ . | quote }} }
          {{- end }}
          {{- end }}
          {{- else }}
          command:
            - /bin/sh
            - -ec
            - |
              {{- if .Values.restore.keysSecret }}
              keys=/etc/shoal/keys
              if [ -e $keys/recovery.key ]; then
                set -- "$@" --recovery-key-file=$keys/recovery.key
              elif [ ! -e $keys/secrets.keys ]; then
                echo "the Secret in restore.keysSecret has no file recovery.key" >&2
                exit 1
              fi
              {{- end }}
              shoal backup restore "$@" || code=$?
              {{- if .Values.restore.keysSecret }}
              # For a backup without the keys. A restore with missing blobs fails, but its node can start.
              if [ -e $keys/secrets.keys ] && [ ! -e "$SHOAL_DATA_DIR/secrets.keys" ]; then
                install -m 600 $keys/secrets.keys "$SHOAL_DATA_DIR/"
              fi
              {{- end }}
              exit "${code:-0}"
            - restore
          args:
            - {{ .Values.restore.file | quote }}
            {{- with .Values.restore.blobs }}
            - {{ printf "--blobs=%s" . | quote }}
            {{- end }}
          {{- end }}
          env:
            - { name: SHOAL_DATA_DIR, value: /var/lib/shoal/data }
            - { name: TMPDIR, value: /var/lib/shoal }
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "shoal.restricted" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: data, mountPath: /var/lib/shoal }
            {{- if .Values.restore.keysSecret }}
            - { name: keys, mountPath: /etc/shoal/keys, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-{{ $name }}-0 }
        {{- with .Values.restore.keysSecret }}
        - name: keys
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
