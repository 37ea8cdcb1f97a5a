# Traefik with TLS in front of Weir (docs/operating/proxies.md). Copy both files of this folder to /etc/traefik/.
entryPoints:
  websecure:
    address: ":443"
    transport:
      respondingTimeouts:
        # A stream is one request, which can last for WEIR_MAX_STREAM_DURATION. The default ends it after 60 seconds.
        readTimeout: 61m

providers:
  file:
    filename: /etc/traefik/weir.yaml
