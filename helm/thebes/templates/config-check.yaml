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

{{- /* The server's pod with -t, so that whatever admits and places that pod does the same with this one. It lacks the store, the other containers, and
       what only a running server needs. */}}
{{- define "thebes.checkJob" -}}
{{- $metadata := include "thebes.checkMetadata" (list . "1") | fromYaml -}}
{{- $template := (include "thebes.changed" (list (include "thebes.statefulSet" .) .Values.statefulSet) | fromYaml).spec.template -}}
{{- $pod := $template.spec -}}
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
{{- $container := omit $server "ports" "lifecycle" "startupProbe" "livenessProbe" "readinessProbe" "volumeDevices" "resizePolicy" -}}
{{- $_ := set $container "name" "check" -}}
{{- $_ := set $container "args" (prepend ($server.args | default list) "-t") -}}
{{- $_ := set $container "volumeMounts" $mounts -}}
{{- $spec := omit $pod "initContainers" "shareProcessNamespace" "topologySpreadConstraints" "readinessGates" "hostname" "subdomain" -}}
{{- $_ := set $spec "restartPolicy" "Never" -}}
{{- $_ := set $spec "containers" (list $container) -}}
{{- $_ := set $spec "volumes" list -}}
{{- range $volumes }}{{ $_ := set $spec "volumes" (append $spec.volumes .) }}{{ end -}}
{{- /* The servers may occupy every machine that they are allowed on. */}}
{{- with dig "affinity" "podAntiAffinity" dict $spec }}{{ $_ := unset . "requiredDuringSchedulingIgnoredDuringExecution" }}{{ end -}}
{{- /* This upgrade may be the first to create the ServiceAccount. */}}
{{- $account := include "thebes.objectName" (list . .Values.serviceAccount "") -}}
{{- if and .Values.serviceAccount.enabled (eq $account ($spec.serviceAccountName | default "")) -}}
  {{- if not (lookup "v1" "ServiceAccount" (.Values.namespaceOverride | default .Release.Namespace) $account) }}{{ $_ := unset $spec "serviceAccountName" }}{{ end -}}
{{- end -}}
{{- $podMetadata := dict "labels" (merge (deepCopy $metadata.labels) $template.metadata.labels) -}}
{{- with omit ($template.metadata.annotations | default dict) "checksum/config" "checksum/config-fixed" }}{{ $_ := set $podMetadata "annotations" . }}{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 86400
  template:
    {{- dict "metadata" $podMetadata "spec" $spec | toYaml | nindent 4 }}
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
