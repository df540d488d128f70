# The console and the REST API at https://thebes.example.com/, through the Ingress controller ingress-nginx.
#   kubectl create secret generic thebes-users --from-file=users.conf
#   kubectl create secret tls thebes-web-tls --cert web.pem --key web-key.pem
config:
  users:
    secretName: thebes-users
  web:
    enabled: true
    trustedProxies: [10.0.0.0/8] # the network of the pods
ingress:
  enabled: true
  className: nginx
  hosts: [thebes.example.com]
  tlsSecretName: thebes-web-tls
  annotations: # for uploads of any size, and for requests that wait for messages
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "330"
