{{- $context := dict "root" $ "component" "migrate" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "weir.metadata" $context | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    {{- /* A failed job stays, so that its log can be read. */}}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  activeDeadlineSeconds: {{ int .Values.migrate.activeDeadlineSeconds }}
  template:
    {{- include "weir.pod" $context | nindent 4 }}
