# Traefik as the HTTPS front door of all stacks, with certificates from Let's Encrypt. The file is what it would be for Docker's swarm:
#
#   DOMAIN=shop.example.org EMAIL=you@example.org weft stack deploy --discovery-socket door
#
# Other stacks join the network `public`, and have labels like those of `site`.
services:
  traefik:
    image: traefik:v3.7
    command:
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.network=public
      - --entryPoints.http.address=:80
      - --entryPoints.http.http.redirections.entryPoint.to=https
      - --entryPoints.https.address=:443
      - --entryPoints.https.http.tls.certResolver=acme
      - --certificatesResolvers.acme.acme.email=${EMAIL:?the address for notices about your certificates}
      - --certificatesResolvers.acme.acme.caServer=${ACME_SERVER:-https://acme-v02.api.letsencrypt.org/directory}
      - --certificatesResolvers.acme.acme.storage=/certificates/acme.json
      - --certificatesResolvers.acme.acme.tlsChallenge=true
    ports: ["80:80", "443:443"]
    networks: [public]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - certificates:/certificates
    deploy:
      placement:
        constraints: [node.role==manager] # only managers know all services

  site:
    image: nginx:1.27
    networks: [public]
    healthcheck:
      test: [CMD-SHELL, "test -s /run/nginx.pid"]
      interval: 10s
    deploy:
      replicas: 3
      labels:
        traefik.enable: "true"
        traefik.http.routers.site.rule: Host(`${DOMAIN:?the name that leads to your nodes}`)
        traefik.http.services.site.loadBalancer.server.port: "80"

networks:
  public: { name: public }

volumes:
  certificates:
    labels:
      weft.disposable: "true" # Traefik can request new certificates, so it may fail over to another manager
