{{- /* A store on tmpfs, for pods with neither file storage nor a volume claim. Its files count against the container's memory limit, but not as
       memory of the server. So the volume has a size limit, and the server may use only the rest. */}}

{{- /* The volume's size, and the server's slot size and memory limit where they differ from the defaults, as JSON; {} for any other store. */}}
{{- define "thebes.tmpfs" -}}
{{- $made := dict -}}
{{- $jetstream := .Values.config.jetstream -}}
{{- if and $jetstream.enabled (not $jetstream.fileStore.enabled) (not $jetstream.fileStore.pvc.enabled) -}}
  {{- /* A message takes at most a quarter of a slot. */}}
  {{- $hasSmallSlots := not (hasKey (.Values.config.merge | default dict) "max_payload") -}}
  {{- if $hasSmallSlots }}{{ $_ := set $made "slotSize" "8MiB" }}{{ end -}}
  {{- $size := include "thebes.tmpfsMiB" (list $jetstream.memoryStore $hasSmallSlots) | int64 -}}
  {{- $_ := set $made "size" (printf "%dMi" $size) -}}
  {{- $container := include "thebes.changed" (list (dict "resources" .Values.container.resources | toYaml) (pick .Values.container "merge")) | fromYaml -}}
  {{- with include "thebes.bytes" ((($container.resources | default dict).limits | default dict).memory | default "") -}}
    {{- $limit := div (int64 .) 1048576 -}}
    {{- if lt (sub $limit $size) 256 -}}
      {{- $problem := printf "the limit of %dMi leaves less than 256Mi beside the store's tmpfs of %dMi" $limit $size -}}
      {{- fail (printf "container.resources.limits.memory: %s. Raise it, or lower config.jetstream.memoryStore.maxSize or volumeSize." $problem) -}}
    {{- end -}}
    {{- $_ := set $made "memoryLimit" (printf "%dMiB" (sub $limit $size)) -}}
  {{- end -}}
{{- end -}}
{{- toJson $made -}}
{{- end }}

{{- /* The default has room for the journal, the history, the free space that the server keeps, and deleted messages that await compaction. Gets a
       list: the values `memoryStore`, whether the journal has small slots. */}}
{{- define "thebes.tmpfsMiB" -}}
{{- $store := index . 0 -}}
{{- $bytes := include "thebes.bytes" ($store.volumeSize | default ($store.enabled | ternary $store.maxSize 0)) -}}
{{- if not $bytes -}}
  {{- fail "config.jetstream.memoryStore.volumeSize: a store on tmpfs needs a size such as 2Gi, here or in maxSize." -}}
{{- else if $store.volumeSize -}}
  {{- div (int64 $bytes) 1048576 -}}
{{- else -}}
  {{- div (mul (int64 $bytes) 3) 2097152 | add (index . 1 | ternary 384 768) -}}
{{- end -}}
{{- end }}
