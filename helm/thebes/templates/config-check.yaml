{{- /* A Job that checks the new configuration before an upgrade changes anything. The release's ConfigMap still has the old one then, so the Job gets
       a copy. */}}

{{- define "thebes.checkName" -}}
{{ printf "%s-check" (include "thebes.fullname" . | trunc 57 | trimSuffix "-") }}
{{- end }}

{{- /* The map `metadata`. Gets a list: root context, place in the order of hooks. A Job that has failed stays, for its log. */}}
{{- define "thebes.checkMetadata" -}}
{{- $root := index . 0 -}}
{{- $metadata := (include "thebes.metadata" (list $root (include "thebes.checkName" $root)) | fromYaml).metadata -}}
{{- /* The services and the PodDisruptionBudget must not select the Job's pod. */}}
{{- $_ := set $metadata.labels "app.kubernetes.io/component" "check" -}}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-weight" (index . 1) "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
{{- set $metadata "annotations" $hook | toYaml -}}
{{- end }}

{{- /* The server's container with -t: the same image, variables and files, without the store. */}}
{{- define "thebes.checkJob" -}}
{{- $metadata := include "thebes.checkMetadata" (list . "1") | fromYaml -}}
{{- $pod := (include "thebes.changed" (list (include "thebes.statefulSet" .) .Values.statefulSet) | fromYaml).spec.template.spec -}}
{{- $server := first $pod.containers -}}
{{- range $pod.containers }}{{ if eq .name "nats" }}{{ $server = . }}{{ end }}{{ end -}}
{{- $volumes := dict -}}
{{- range $pod.volumes -}}
  {{- if eq .name "config" -}}
    {{- $_ := set $volumes .name (dict "name" .name "configMap" (dict "name" $metadata.name)) -}}
  {{- else if not (or .persistentVolumeClaim .ephemeral) -}}
    {{- $_ := set $volumes .name . -}}
  {{- end -}}
{{- end -}}
{{- $mounts := list -}}
{{- range $server.volumeMounts }}{{ if hasKey $volumes .name }}{{ $mounts = append $mounts . }}{{ end }}{{ end -}}
{{- $container := pick $server "image" "imagePullPolicy" "command" "env" "envFrom" "workingDir" "securityContext" -}}
{{- $container = merge (dict "name" "check" "args" (prepend ($server.args | default list) "-t") "volumeMounts" $mounts) $container -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- toYaml $metadata.labels | nindent 8 }}
    spec:
      restartPolicy: Never
      containers:
        - {{- toYaml $container | nindent 10 }}
      {{- /* Without the ServiceAccount, which this upgrade may be the first to create. */}}
      {{- pick $pod "enableServiceLinks" "automountServiceAccountToken" "imagePullSecrets" "securityContext" "nodeSelector" "tolerations" | toYaml | nindent 6 }}
      volumes:
        {{- range $volumes }}
        - {{- toYaml . | nindent 10 }}
        {{- end }}
{{- end }}

{{- /* With `helm upgrade --reuse-values`, the values of an earlier chart lack this map. */}}
{{- $check := .Values.configCheck | default dict }}
{{- if dig "enabled" true $check }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "thebes.checkMetadata" (list . "0") | nindent 2 }}
{{ pick (include "thebes.changed" (list (include "thebes.configMap" .) .Values.configMap) | fromYaml) "data" "binaryData" | toYaml }}
---
{{ include "thebes.changed" (list (include "thebes.checkJob" .) $check) }}
{{- end }}
