# The route to Weir. Change the host name, the certificate and the address of Weir.
http:
  routers:
    weir:
      entryPoints: [websecure]
      # Scrape each process directly, because a proxy would mix their metrics.
      rule: Host(`events.example.com`) && !Path(`/metrics`)
      service: weir
      tls: {}
  services:
    weir:
      loadBalancer:
        servers:
          # h2c is HTTP/2 without TLS. With http://, gRPC, reflection and StreamEvents fail.
          - url: h2c://127.0.0.1:8080

tls:
  certificates:
    - certFile: /etc/ssl/weir/fullchain.pem
      keyFile: /etc/ssl/weir/privkey.pem
