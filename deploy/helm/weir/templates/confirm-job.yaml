{{- with .Values.migrate.confirmRetention -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "weir.metadata" (dict "root" $ "component" "confirm") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    {{- /* After the migration job, whose weight is 0. */}}
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  activeDeadlineSeconds: {{ int $.Values.migrate.activeDeadlineSeconds }}
  template:
    {{- /* The value names the settings, so that it confirms no later mistake if it stays in the values. */}}
    {{- $args := list "retention" "confirm" "--yes" "--only" . }}
    {{- include "weir.pod" (dict "root" $ "component" "migrate" "args" $args) | nindent 4 }}
{{- end }}
