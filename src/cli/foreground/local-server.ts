import { once } from "node:events";
import { type AddressInfo, isIP, type Server } from "node:net";
import { ExitError } from "../messages/failures.ts";

const listenFailures: Readonly<Record<string, string>> = {
  EADDRINUSE: "address already in use. Choose another port, or 0 for any free port",
  EACCES: "privileged ports require root. Use port 1024 or higher",
  EADDRNOTAVAIL: "address is not assigned to this machine",
};

/** Starts `server` on a local TCP port and returns it. Throws ExitError on failure. */
export async function listenOn(server: Server, host: string, port: number): Promise<Server> {
  // Without ipv6Only, `[::]` would also listen on all IPv4 addresses.
  await once(server.listen({ host, port, ipv6Only: isIP(host) === 6 }), "listening").catch(
    (cause: NodeJS.ErrnoException) => {
      const reason = listenFailures[cause.code ?? ""] ?? cause.message;
      throw new ExitError(1, `cannot listen on ${host} port ${port}: ${reason}`, { cause });
    },
  );
  return server;
}

/** Returns the bound address of a server started by {@link listenOn}. */
export function addressOf(server: Server): AddressInfo {
  return server.address() as AddressInfo; // it listens on a TCP port
}

/** Formats a server's bound address, such as `[::1]:8080`. */
export function hostPortOf(server: Server): string {
  const { address, family, port } = addressOf(server);
  return family === "IPv6" ? `[${address}]:${port}` : `${address}:${port}`;
}
