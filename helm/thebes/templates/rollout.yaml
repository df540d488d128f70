{{- /* Replaces the pods of a cluster in an upgrade or a rollback. With podManagementPolicy Parallel, Kubernetes would stop a pod
       although one with a lower number is down. So two Jobs take the rollout over:

         hold: OnDelete ─> Helm changes the StatefulSet ─> rollout: deletes the old pods ─> RollingUpdate

       Between rollouts the strategy is RollingUpdate, which `kubectl rollout status` and `restart` need. An annotation
       has the time of the hold. A later hold changes it, which ends the Job of the earlier rollout. */}}

{{- define "thebes.rolloutPaths" -}}
{{- $namespace := .Values.namespaceOverride | default .Release.Namespace -}}
name={{ include "thebes.objectName" (list . .Values.statefulSet "") | squote }} key=thebes/rollout
set=/apis/apps/v1/namespaces/{{ $namespace }}/statefulsets/$name pods=/api/v1/namespaces/{{ $namespace }}/pods
{{- end }}

{{- define "thebes.holdScript" -}}
{{ include "thebes.rolloutPaths" . }}
request PATCH "$set" '{"metadata":{"annotations":{"'$key'":"'"$(date -u +%FT%TZ)"'"}},
  "spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}' 200 404
{{- end }}

{{- define "thebes.rolloutScript" -}}
{{ include "thebes.rolloutPaths" . }}
count={{ include "thebes.podCount" . }} logged= has_served=
trap 'exit 143' TERM
field() { [[ ! $answer =~ \"$1\":\"?([^\",}]*) ]] || echo "${BASH_REMATCH[1]}"; }
log() { [ "$1" = "$logged" ] || echo "$1"; logged=$1; }

# Sorts the pods, highest number first. `harmless` are the old ones that are no running node of the cluster.
read_pods() {
  local i pod is_old spec=$answer port='"name":"cluster"' ready='"type":"Ready",[^}]*"status":"True"'
  local stopped='"phase":"Pending"|"name":"nats","state":\{"(waiting|terminated)"'
  old=() harmless=() unready=() starting=()
  for ((i = count - 1; i >= 0; i--)); do
    pod=$name-$i is_old=
    request GET "$pods/$pod" "" 200 404
    if [[ $status == 404 || -n $(field deletionTimestamp) ]]; then
      unready+=("$pod") starting+=("$pod")
      continue
    fi
    [ "$(field controller-revision-hash)" = "$revision" ] || old+=("$pod") is_old=1
    if [[ $is_old && ($answer =~ $stopped || ($i == 0 && $spec == *$port* && $answer != *$port*)) ]]; then
      harmless+=("$pod")
    fi
    [[ $answer =~ $ready ]] && has_served=1 || unready+=("$pod")
    [[ $answer =~ $ready || $(field creationTimestamp) < $held ]] || starting+=("$pod")
  done
}

# A pod that is not ready may still be needed for a majority, unless it is the only one, or no pod has been ready.
choose_pods() {
  due=("${harmless[@]}")
  if [ -z "$has_served" ]; then
    due=("${old[@]}")
  elif ((${#unready[@]} == 0 && ${#due[@]} == 0)); then
    due=("${old[@]:0:1}")
  elif ((${#unready[@]} == 1)) && [[ " ${old[*]} " == *" ${unready[0]} "* ]]; then
    due=("${unready[0]}")
  fi
}

request GET "$set" "" 200 404
held=$(field $key)
while [[ -n $held && $(field $key) == "$held" && $answer == *'"type":"OnDelete"'* ]]; do
  if [ "$(field generation)" = "$(field observedGeneration)" ]; then
    revision=$(field updateRevision) version=$(field resourceVersion)
    read_pods
    choose_pods
    for pod in "${due[@]}"; do
      log "Replacing $pod"
      request DELETE "$pods/$pod" '{}' 200 202 404
    done
    if ((${#old[@]} + ${#starting[@]} == 0)); then
      request PATCH "$set" '{"metadata":{"resourceVersion":"'"$version"'","annotations":{"'$key'":null}},
        "spec":{"updateStrategy":{"type":"RollingUpdate","rollingUpdate":{"partition":0}}}}' 200 409
      [ "$status" = 409 ] || { echo "All pods are up to date."; exit 0; }
    fi
    ((${#due[@]} > 0 || ${#unready[@]} == 0)) || log "Waiting until these pods are ready: ${unready[*]}"
  fi
  sleep 1
  request GET "$set" "" 200 404
done
echo "This Job has no rollout to continue."
{{- end }}

{{- /* An updateStrategy of the user's own leaves the rollout to Kubernetes. */}}
{{- $set := include "thebes.changed" (list (include "thebes.statefulSet" .) .Values.statefulSet) | fromYaml }}
{{- if and (include "thebes.clustered" .) (not $set.spec.updateStrategy) }}
{{- /* With `helm upgrade --reuse-values`, the values of an earlier chart lack this map. */}}
{{- $values := .Values.rollout | default dict }}
{{- $pods := list }}
{{- range until (include "thebes.podCount" . | int) }}{{ $pods = append $pods (printf "%s-%d" $set.metadata.name .) }}{{ end }}
{{- $setRule := dict "apiGroups" (list "apps") "resources" (list "statefulsets") "resourceNames" (list $set.metadata.name) "verbs" (list "get" "patch") }}
{{- $podRule := dict "apiGroups" (list "") "resources" (list "pods") "resourceNames" $pods "verbs" (list "get" "delete") }}
{{- $before := "pre-upgrade,pre-rollback" }}
{{ include "thebes.apiAccess" (list . "hold" $before (list $setRule | toYaml)) }}
---
{{- /* It is the last hook before the change, so a failed check of the configuration leaves no hold. */}}
{{ include "thebes.changed" (list (include "thebes.apiJob" (list . "hold" $before 2 (include "thebes.holdScript" .))) $values) }}
---
{{- /* These are no hooks, and the Job has no deadline, because it goes on when Helm's timeout is over. */}}
{{ include "thebes.apiAccess" (list . "rollout" "" (list $setRule $podRule | toYaml)) }}
---
{{- $job := include "thebes.apiJob" (list . "rollout" "post-upgrade,post-rollback" -1 (include "thebes.rolloutScript" .)) | fromYaml }}
{{- $_ := set (unset $job.spec "activeDeadlineSeconds") "backoffLimit" 20 }}
{{ include "thebes.changed" (list (toYaml $job) $values) }}
{{- end }}
