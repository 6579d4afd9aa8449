import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { z } from "zod";
import { inNetnsAt } from "../../src/linux/kernel/netns.ts";
import { type LabNetns, outsideAddresses } from "../e2e/cluster/test-cluster.ts";
import { startServer } from "../support/peers/programs.ts";
import { makeCertificate } from "../support/peers/registry.ts";

const { ipv4 } = outsideAddresses;
const dnsApiPort = 8056;

/** Where Traefik finds the servers of {@link startDnsAcme}. */
export const dnsAcme = {
  directory: `https://${ipv4}:14000/dir`,
  resolver: `${ipv4}:8053`,
  /** The endpoint for lego's `httpreq` DNS provider. */
  dnsApi: `http://${ipv4}:${dnsApiPort}`,
} as const;

const Challenge = z.object({ fqdn: z.string(), value: z.string() });

/**
 * Starts Pebble, Let's Encrypt's ACME test server, and a DNS provider whose API requires `credentials` (USER:PASSWORD).
 * Writes Pebble's own certificate to `acme.crt` in `dir`, and its CA's to `root.crt`. Returns a function that stops them.
 */
export async function startDnsAcme(outside: LabNetns, dir: string, credentials: string) {
  const at = (name: string) => join(dir, name);
  const curl = (...args: readonly string[]) => outside.exec("curl", "-sSf", "--noproxy", "*", ...args);
  makeCertificate(dir, "acme", ipv4);
  const pebble = {
    listenAddress: `${ipv4}:14000`,
    managementListenAddress: "127.0.0.1:15000",
    certificate: at("acme.crt"),
    privateKey: at("acme.key"),
  };
  writeFileSync(at("pebble.json"), JSON.stringify({ pebble }));
  const onlyDns = ["-http01", "", "-https01", "", "-tlsalpn01", ""];
  // Disable the delays and random nonce rejections that Pebble injects by default.
  const env = ["PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0"];
  const command = ["pebble", "-config", at("pebble.json"), "-dnsserver", dnsAcme.resolver];
  const servers = [
    await startServer(outside.netns, "pebble-challtestsrv", onlyDns, "Starting"),
    await startServer(outside.netns, "env", [...env, ...command], "directory available"),
  ];

  // Ignores /cleanup, because challtestsrv would also delete the records that the other proxies still need.
  const api = createServer(async (request, response) => {
    const { fqdn, value } = Challenge.parse(await json(request));
    if (request.headers.authorization !== `Basic ${btoa(credentials)}`) response.statusCode = 401;
    else if (request.url === "/present")
      await curl("-d", JSON.stringify({ host: fqdn, value }), "http://127.0.0.1:8055/set-txt");
    response.end();
  });
  await once(
    inNetnsAt(outside.netns, () => api.listen(dnsApiPort)),
    "listening",
  );
  const retry = ["--retry", "5", "--retry-connrefused"];
  writeFileSync(at("root.crt"), await curl(...retry, "--insecure", "https://127.0.0.1:15000/roots/0"));
  return async () => {
    api.close().closeAllConnections();
    await Promise.all(servers.map((server) => server.stop()));
  };
}
