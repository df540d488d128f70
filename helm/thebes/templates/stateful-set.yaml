{{- include "thebes.reject" . }}
{{- /* `helm template` prints no notes. */}}
{{- with include "thebes.replicasWarning" . }}
# {{ . }}
{{- end }}
{{- define "thebes.statefulSet" -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "thebes.metadata" (list . (include "thebes.objectName" (list . .Values.statefulSet ""))) }}
spec:
  replicas: {{ include "thebes.podCount" . }}
  serviceName: {{ include "thebes.objectName" (list . .Values.headlessService "-headless") | quote }}
  {{- /* Cannot be changed later. Nodes of a cluster have to start together. */}}
  podManagementPolicy: Parallel
  {{- if include "thebes.clustered" . }}
  {{- /* The Jobs of rollout.yaml set its fields. A rollback to a revision without these Jobs removes the key, and so ends a hold. */}}
  updateStrategy: {}
  {{- end }}
  selector:
    matchLabels:
      {{- include "thebes.selectorLabels" . | nindent 6 }}
  template:
    {{- include "thebes.changed" (list (include "thebes.podTemplate" .) .Values.podTemplate) | nindent 4 }}
  {{- with .Values.config.jetstream }}
  {{- if and .enabled .fileStore.pvc.enabled }}
  volumeClaimTemplates:
    - {{- include "thebes.changed" (list (include "thebes.claim" (list (include "thebes.claimName" $) .fileStore.pvc)) .fileStore.pvc) | nindent 6 }}
    {{- with include "thebes.journal" $ | fromJson }}
    - {{- include "thebes.changed" (list (include "thebes.claim" (list .name .pvc)) .pvc) | nindent 6 }}
    {{- end }}
  {{- end }}
  {{- end }}
{{- end }}

{{- /* Gets a list: the name, and the values of `pvc`. */}}
{{- define "thebes.claim" -}}
metadata:
  name: {{ index . 0 | quote }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with index . 1 }}
  resources:
    requests:
      storage: {{ include "thebes.text" .size | quote }}
  {{- with .storageClassName }}
  storageClassName: {{ . | quote }}
  {{- end }}
  {{- end }}
{{- end }}

{{- include "thebes.changed" (list (include "thebes.statefulSet" .) .Values.statefulSet) }}
