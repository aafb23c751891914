{{- /* A pod is not told whether it stops for good, so nodes that go are drained before the StatefulSet shrinks. */}}
{{- $name := include "shoal.name" . }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $from := dig "spec" "replicas" 0 $running | int }}
{{- $to := int .Values.replicas }}
{{- if lt $to $from }}
{{- /* The same upgrade may turn TLS on or off, but the job talks to the nodes from before it. */}}
{{- $scheme := (first $running.spec.template.spec.containers).livenessProbe.httpGet.scheme | lower }}
{{- $urls := list }}
{{- range until $to }}
{{- $urls = append $urls (printf "%s://%s-%d.%s:5000" $scheme $name . (include "shoal.peersHost" $)) }}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-drain
  namespace: {{ .Release.Namespace }}
  labels: {{- include "shoal.labels" (list . "drain") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  # A day to read the log of a job that failed.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "shoal.labels" (list . "drain" .Values.podLabels) | nindent 8 }}
    spec:
      {{- include "shoal.pod" (list . .Values) | nindent 6 }}
      restartPolicy: Never
      # The script ignores SIGTERM, and may be ended at any step.
      terminationGracePeriodSeconds: 1
      containers:
        - name: drain
          {{- include "shoal.image" . | nindent 10 }}
          command:
            - /bin/sh
            - -ec
            - |
              # An earlier attempt may have removed some. A name has two ids if its node lost a volume.
              nodes=$(shoal node list)
              ids=$(for name; do echo "$nodes" | sed -n "s/ .* ${name} *\$//p"; done)
              # All are drained first, so that no copy moves to a node that goes next.
              for id in $ids; do shoal node drain "$id" >/dev/null; done
              for id in $ids; do shoal node remove --drain --yes "$id"; done
            - drain
          args:
            {{- range untilStep $to $from 1 }}
            - {{ $name }}-{{ . }}
            {{- end }}
          env:
            - { name: SHOAL_CLUSTER_KEY_FILE, value: /etc/shoal/keys/cluster.key }
            - { name: SHOAL_URL, value: {{ join "," $urls | quote }} }
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 128Mi }
          securityContext: {{- include "shoal.restricted" . | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: keys, mountPath: /etc/shoal/keys, readOnly: true }
      volumes:
        - name: keys
          secret:
            secretName: {{ include "shoal.secretName" . }}
            items:
              - { key: cluster.key, path: cluster.key }
{{- end }}
