// A sample web shop that generates steady traffic for the live map. It needs no images: each container runs a
// short script with the host's Node.js.
import type { Shell } from "./shell.ts";

/** Returns `weft run` arguments for a script. It is inlined since lab nodes have a private /tmp. */
function scriptArgs(script: string): readonly string[] {
  return ["--rootfs", "/", process.execPath, "-e", script];
}

/** Opens a new connection per request, so that the service VIPs load-balance every request. */
const get = `(url) => http.get(url, { agent: false, signal: AbortSignal.timeout(900) }, (response) => response.resume()).on("error", () => {})`;

/** A server that calls its backends on each request and responds with `bytes` bytes. */
function server(port: number, bytes: number, ...backends: readonly string[]): readonly string[] {
  const ask = backends.length === 0 ? "" : `${JSON.stringify(backends)}.map(${get}); `;
  return scriptArgs(
    `http.createServer((_, response) => { ${ask}response.end("x".repeat(${bytes})) }).listen(${port})`,
  );
}

function client(intervalMs: number, url: string): readonly string[] {
  return scriptArgs(`setInterval(${get}, ${intervalMs}, "${url}")`);
}

const policy =
  "{ name: db, network: back, select: { service: db }, ingress: [{ from: [{ service: app }], ports: [5432] }] }";

/**
 * Creates a lab cluster that runs the shop and two clients. One client browses the shop, and the other tries
 * to reach the database but is blocked by a network policy. Removes the lab on failure.
 */
export async function startLabShop(host: Shell): Promise<void> {
  const on = (node: string, line: string, last: readonly string[] = []) =>
    host.weft(["lab", "exec", node, "weft", ...line.split(" "), ...last]);
  const service = (line: string, command: readonly string[]) =>
    on("node1", `service create -q --stop-signal KILL --name ${line}`, command);
  await host.weft(["lab", "up"]);
  try {
    await on("node1", "network create -d overlay front");
    await on("node1", "network create -d overlay --internal back");
    await service("db --network back", server(5432, 8000));
    await service("cache --network back", server(6379, 100));
    await service(
      "app --network front --network back --replicas 3",
      server(8000, 60_000, "http://db:5432", "http://cache:6379"),
    );
    await service("proxy --network front --replicas 2 -p 8080:80", server(80, 400_000, "http://app:8000"));
    await host.weft(["lab", "exec", "node1", "sh", "-c", `echo "${policy}" | weft policy apply -f -`]);
    await on("node2", "run -d --name visitor --network front", client(300, "http://proxy"));
    await on("node3", "run -d --name report --network back", client(2000, "http://db:5432"));
  } catch (error) {
    await host.weft(["lab", "down"]).catch(() => {}); // don't mask the original error
    throw error;
  }
}
