// A Docker plugin with an IPAM driver and a network driver (one bridge per network, one veth pair per
// endpoint). It runs in a test's network namespace: node plugin-program.ts SOCKET DIR [forgets]. DIR holds
// its state (state.json), a call log (calls) and the next fault to inject (misdeed.json).
import { spawnSync } from "node:child_process";
import { appendFileSync, existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import type { PluginFault, PluginState } from "./plugin.ts";

const [, , socket = "", dir = "", memory = ""] = process.argv;
const files = {
  state: join(dir, "state.json"),
  calls: join(dir, "calls"),
  failure: join(dir, "misdeed.json"),
};
const state: PluginState = existsSync(files.state)
  ? JSON.parse(readFileSync(files.state, "utf8"))
  : { networks: {}, endpoints: {}, joined: {}, external: {}, pools: {} };

/** Whether the IPAM driver loses its pools on restart and needs the requests replayed. */
const needsReplay = memory === "forgets";
if (needsReplay) for (const pool of Object.keys(state.pools)) delete state.pools[pool];

function ip(...args: readonly string[]): void {
  const { status, stderr } = spawnSync("ip", args, { encoding: "utf8" });
  if (status !== 0) throw new Error(`ip ${args.join(" ")}: ${stderr.trim()}`);
}

/** A plugin protocol request. Each method uses a subset of the fields. */
interface Message {
  readonly NetworkID: string;
  readonly EndpointID: string;
  readonly Options: { readonly "com.docker.network.generic": Record<string, string> };
  readonly IPv4Data: readonly [{ readonly Gateway: string }];
  readonly Interface: { readonly MacAddress: string };
  readonly Pool: string;
  readonly PoolID: string;
  readonly Address: string;
}

const bridgeOf = (network: string) => `wpb${network.slice(0, 8)}`;
const linkOf = (endpoint: string) => `wp${endpoint.slice(0, 8)}`;
const prefixOf = (pool: string) => pool.split(".").slice(0, 3).join(".");

const methods: Record<string, (message: Message) => object> = {
  "Plugin.Activate": () => ({ Implements: ["NetworkDriver", "IpamDriver"] }),
  "NetworkDriver.GetCapabilities": () => ({ Scope: "local", ConnectivityScope: "local" }),
  "NetworkDriver.CreateNetwork": ({ NetworkID, Options, IPv4Data }) => {
    const [{ Gateway }] = IPv4Data;
    ip("link", "add", bridgeOf(NetworkID), "type", "bridge");
    ip("address", "add", Gateway, "dev", bridgeOf(NetworkID));
    ip("link", "set", bridgeOf(NetworkID), "up");
    state.networks[NetworkID] = {
      gateway: Gateway.replace(/\/.*/, ""),
      options: Options["com.docker.network.generic"],
    };
    return {};
  },
  "NetworkDriver.DeleteNetwork": ({ NetworkID }) => {
    if (state.networks[NetworkID] !== undefined) ip("link", "delete", bridgeOf(NetworkID));
    delete state.networks[NetworkID];
    return {};
  },
  "NetworkDriver.CreateEndpoint": ({ EndpointID, Interface }) => {
    const { MacAddress } = Interface;
    state.endpoints[EndpointID] = true;
    const mac = EndpointID.slice(0, 10).replace(/../g, ":$&");
    return { Interface: MacAddress === "" ? { MacAddress: `02${mac}` } : {} };
  },
  "NetworkDriver.DeleteEndpoint": ({ EndpointID }) => {
    delete state.endpoints[EndpointID];
    delete state.joined[EndpointID];
    return {};
  },
  "NetworkDriver.Join": ({ NetworkID, EndpointID }) => {
    const link = linkOf(EndpointID);
    ip("link", "add", link, "type", "veth", "peer", "name", `${link}h`);
    ip("link", "set", `${link}h`, "master", bridgeOf(NetworkID), "up");
    state.joined[EndpointID] = true;
    const { gateway = "", options = {} } = state.networks[NetworkID] ?? {};
    const routes =
      options.route === undefined ? [] : [{ Destination: options.route, RouteType: 0, NextHop: gateway }];
    return { InterfaceName: { SrcName: link, DstPrefix: "plug" }, Gateway: gateway, StaticRoutes: routes };
  },
  "NetworkDriver.Leave": ({ EndpointID }) => {
    if (state.joined[EndpointID] !== undefined) ip("link", "delete", linkOf(EndpointID)); // weft must move it back first
    delete state.joined[EndpointID];
    return {};
  },
  "NetworkDriver.ProgramExternalConnectivity": ({ EndpointID }) => {
    state.external[EndpointID] = true;
    return {};
  },
  "NetworkDriver.RevokeExternalConnectivity": ({ EndpointID }) => {
    delete state.external[EndpointID];
    return {};
  },
  "NetworkDriver.EndpointOperInfo": ({ EndpointID }) => ({ Value: { link: linkOf(EndpointID) } }),
  "IpamDriver.GetCapabilities": () => ({ RequiresMACAddress: true, RequiresRequestReplay: needsReplay }),
  "IpamDriver.GetDefaultAddressSpaces": () => ({
    LocalDefaultAddressSpace: "here",
    GlobalDefaultAddressSpace: "everywhere",
  }),
  "IpamDriver.RequestPool": ({ Pool }) => {
    const pool = Pool || `10.77.${Object.keys(state.pools).length}.0/24`;
    state.pools[`here/${pool}`] = [];
    return { PoolID: `here/${pool}`, Pool: pool };
  },
  "IpamDriver.ReleasePool": ({ PoolID }) => {
    delete state.pools[PoolID];
    return {};
  },
  "IpamDriver.RequestAddress": ({ PoolID, Address }) => {
    const taken = state.pools[PoolID] ?? [];
    const [, pool = ""] = PoolID.split("/");
    let address: string = Address;
    for (let i = 1; address === "" || taken.includes(address); i++) address = `${prefixOf(pool)}.${i}`;
    taken.push(address);
    return { Address: `${address}/24` };
  },
  "IpamDriver.ReleaseAddress": ({ PoolID, Address }) => {
    const taken = state.pools[PoolID] ?? [];
    if (!taken.includes(Address)) throw new Error(`${Address} is not allocated`);
    taken.splice(taken.indexOf(Address), 1);
    return {};
  },
};

function save(): void {
  writeFileSync(`${files.state}.new`, JSON.stringify(state));
  renameSync(`${files.state}.new`, files.state); // so tests never read a partial file
}

/** Returns and clears the fault to inject for this method, if there is one. */
function takeFault(method: string): PluginFault | undefined {
  if (!existsSync(files.failure)) return undefined;
  const fault = JSON.parse(readFileSync(files.failure, "utf8")) as PluginFault;
  if (fault.method !== method) return undefined;
  rmSync(files.failure);
  return fault;
}

save();
createServer(async (request, response) => {
  const method = (request.url ?? "").slice(1);
  const length = Number(request.headers["content-length"] ?? 0);
  const message = (length === 0 ? {} : await json(request)) as Message;
  appendFileSync(files.calls, `${JSON.stringify({ method, message })}\n`);
  const fault = takeFault(method);
  let reply: object;
  try {
    reply = fault?.idle === true ? {} : (methods[method]?.(message) ?? {});
  } catch (error) {
    reply = { Err: String(error), Error: String(error) };
  }
  save();
  if (fault?.how === "dies") process.exit(1);
  if (fault?.how === "hangs") return;
  const text = fault?.text ?? JSON.stringify({ ...reply, ...fault?.response });
  response.writeHead(methods[method] === undefined ? 404 : 200).end(text);
}).listen(socket, () => console.log("ready"));
