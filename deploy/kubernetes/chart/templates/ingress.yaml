{{- if (.Values.ingress).enabled }}
{{- $ingress := deepCopy .Values.ingress }}
{{- $timeout := .Values.streamTimeoutSeconds | default 3600 | int64 | toString }}
{{- /* The gateway enforces its own size limits, and a buffering proxy would delay every chunk of a stream. */}}
{{- $nginx := dict
  "nginx.ingress.kubernetes.io/proxy-read-timeout" $timeout
  "nginx.ingress.kubernetes.io/proxy-send-timeout" $timeout
  "nginx.ingress.kubernetes.io/proxy-buffering" "off"
  "nginx.ingress.kubernetes.io/proxy-request-buffering" "off"
  "nginx.ingress.kubernetes.io/proxy-body-size" "0" }}
{{- $_ := set $ingress "annotations" (merge ($ingress.annotations | default dict) $nginx) }}
{{- $host := required "Set ingress.host to the gateway's host name, e.g. llm.example.com." $ingress.host }}
{{- if not (or $ingress.tlsSecret $ingress.tlsOffloaded) }}
{{- fail "The Ingress would receive API keys in plaintext. Set ingress.tlsSecret, or set ingress.tlsOffloaded=true if a load balancer terminates TLS before the Ingress." }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {{- include "metadata" (list . $ingress) | nindent 2 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - { hosts: [{{ $host | quote }}], secretName: {{ . }} }
  {{- end }}
  rules:
    - host: {{ $host | quote }}
      http:
        paths:
          - { path: /, pathType: Exact, backend: { service: { name: {{ .Release.Name }}, port: { name: http } } } }
          {{- range include "exposedPaths" . | fromJsonArray }}
          - path: {{ . | quote }}
            pathType: Prefix
            backend: { service: { name: {{ $.Release.Name }}, port: { name: http } } }
          {{- end }}
{{- end }}
