import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../../src/api/index.ts";
import { parseAddress } from "../../../../src/core/index.ts";
import { httpTargetOf } from "../../../../src/diagnostics/trace/application/http-target.ts";

interface Setup {
  readonly labels?: Record<string, string>;
  readonly published?: readonly [hostPort: number, port: number];
  readonly httpLabel?: string;
}

const rule = (text: string) => ({ "traefik.http.routers.web.rule": text });
const server = "traefik.http.services.web.loadbalancer.server";

const cases: Readonly<Record<string, readonly [ports: number[], Setup, expected: string | undefined]>> = {
  "databases and FastCGI": [[3306, 5432, 6379, 8009, 9000, 27_017], {}, undefined],
  "a database that Traefik routes by TCP": [
    [5432],
    { labels: { "traefik.tcp.routers.db.rule": "HostSNI(`*`)" } },
    undefined,
  ],
  "a database on a published port": [[5432], { published: [8080, 5432] }, undefined],
  "the lowest conventional port": [[22, 3000, 8080], {}, "http://localhost:3000/"],
  "a conventional TLS port": [[8443], {}, "https://localhost:8443/"],
  "a port that is published as 80": [[2368, 8080], { published: [80, 2368] }, "http://localhost:2368/"],
  "the only port behind Traefik": [
    [2368],
    { labels: rule("Host(`a.org`) && PathPrefix(`/blog`)") },
    "http://a.org:2368/blog",
  ],
  "Traefik's port and scheme": [
    [80, 9443],
    { labels: { [`${server}.port`]: "9443", [`${server}.scheme`]: "https" } },
    "https://localhost:9443/",
  ],
  "a prefix that Traefik strips": [
    [80],
    { labels: { ...rule("PathPrefix(`/api`)"), "traefik.http.middlewares.m.stripprefix.prefixes": "/api" } },
    "http://localhost:80/",
  ],
  "a rule with a regular expression": [
    [80],
    { labels: rule("HostRegexp(`^.+\\.org$`)") },
    "http://localhost:80/",
  ],
  "a gRPC backend": [[8080], { labels: { [`${server}.scheme`]: "h2c" } }, undefined],
  "a label with a path": [[80, 9000], { httpLabel: "9000/healthz" }, "http://localhost:9000/healthz"],
  "a label that opts out": [[80], { httpLabel: "none" }, undefined],
};
for (const [title, [ports, { labels = {}, published, httpLabel }, expected]] of Object.entries(cases))
  test(`${expected ? "requests" : "sends no request to"} ${title}`, () => {
    const target = httpTargetOf(
      {
        ports: ports.map((port) => ({ port, address: parseAddress("10.0.0.2") })),
        published: published ? [{ hostPort: published[0], port: published[1] }] : [],
        httpLabel,
      },
      ServiceSpec.parse({ Name: "web", Labels: labels, Container: { Command: { Image: "web" } } }),
    );
    const { TLS, host = "localhost", port, Path } = target ?? {};
    assert.equal(target && `${TLS ? "https" : "http"}://${host}:${port}${Path}`, expected);
  });
