import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { text } from "node:stream/consumers";
import { call } from "./docker/plugin-call.ts";

/** A network as POST /networks/create names it, and as GET /networks lists it. */
export interface FakeNetwork {
  readonly Name: string;
  readonly Driver: string;
  readonly EnableIPv4?: boolean;
  readonly Internal?: boolean;
  readonly Labels?: Readonly<Record<string, string>>;
  readonly Options?: Readonly<Record<string, string>>;
  readonly IPAM: { readonly Config: readonly { readonly Subnet: string; readonly IPRange?: string }[] };
}

/** The API of an engine, as far as weft uses it. It calls weft's plugin for networks, as Docker does. */
export class FakeEngine {
  version = "28.5.2";
  /** By their ids. */
  readonly networks = new Map<string, FakeNetwork>();
  /** The endpoints on all networks, by the ids of their containers. */
  readonly members = new Map<string, string>();
  /** The answers to GET /containers/ID/json, by id. */
  readonly containers = new Map<string, object>();
  /** The answer to GET /containers/json. */
  listed: readonly object[] = [];
  /** All requests, such as `GET /networks`. */
  readonly requests: string[] = [];
  /** The bodies of the requests that create and connect containers. */
  readonly bodies: Record<string, unknown>[] = [];
  readonly #pluginSocket: string;
  readonly #server = createServer((request, response) => void this.#serve(request, response));
  readonly #streams = new Set<ServerResponse>();
  #lastId = 0;

  constructor(pluginSocket: string) {
    this.#pluginSocket = pluginSocket;
  }

  async listen(socketPath: string): Promise<void> {
    await once(this.#server.listen(socketPath), "listening");
  }

  async close(): Promise<void> {
    const closed = once(this.#server.close(), "close");
    this.#server.closeAllConnections();
    await closed;
  }

  /** Whether weft follows the events. */
  get isFollowed(): boolean {
    return this.#streams.size > 0;
  }

  emit(Type: string, Action: string, ID: string, Attributes: Readonly<Record<string, string>> = {}): void {
    for (const stream of this.#streams)
      stream.write(`${JSON.stringify({ Type, Action, Actor: { ID, Attributes } })}\n`);
  }

  /** Sends a message to weft's plugin. Throws the error that it answers. */
  async plugin(method: string, message: object): Promise<Record<string, unknown>> {
    const answer = (await call(this.#pluginSocket, method, JSON.stringify(message))) as Record<
      string,
      unknown
    >; // JSON of ours
    if (typeof answer.Err === "string") throw new Error(answer.Err);
    return answer;
  }

  /** Returns Docker's id of a network. */
  idOf(name: string): string {
    return [...this.networks].find(([, { Name }]) => Name === name)?.[0] ?? "";
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [path = ""] = (request.url ?? "").split("?");
    this.requests.push(`${request.method} ${path}`);
    if (path === "/events") {
      this.#streams.add(response.once("close", () => this.#streams.delete(response)));
      return response.flushHeaders();
    }
    try {
      const answer = await this.#answer(`${request.method} ${path}`, await text(request));
      response
        .writeHead(answer === undefined ? 404 : 200)
        .end(JSON.stringify(answer ?? { message: "not found" }));
    } catch (error) {
      response.writeHead(409).end(JSON.stringify({ message: (error as Error).message })); // only errors are thrown here
    }
  }

  async #answer(request: string, body: string): Promise<unknown> {
    const [, , reference = ""] = request.split("/");
    const id = this.networks.has(reference) ? reference : this.idOf(reference);
    if (request === "GET /version") return { Version: this.version };
    if (request === "GET /networks") return [...this.networks].map(([Id, network]) => ({ Id, ...network }));
    if (request === "GET /containers/json") return this.listed;
    if (request === "POST /networks/create") return this.#create(JSON.parse(body));
    if (request.startsWith("GET /images/") || /\/(start|disconnect)$/.test(request)) return {};
    if (request === "POST /containers/create" || request.endsWith("/connect"))
      return { Id: `c${this.bodies.push(JSON.parse(body))}` };
    if (request.startsWith("GET /containers/")) return this.containers.get(reference);
    if (request.startsWith("DELETE /networks/")) return this.#remove(id);
    const Containers = Object.fromEntries(
      [...this.members].map(([container, EndpointID]) => [container, { Name: container, EndpointID }]),
    );
    return this.networks.has(id) ? { Id: id, ...this.networks.get(id), Containers } : undefined;
  }

  async #create(network: FakeNetwork): Promise<object> {
    if (this.idOf(network.Name) !== "") throw new Error(`network with name ${network.Name} already exists`);
    const NetworkID = String(++this.#lastId).padStart(64, "d");
    const Options = { "com.docker.network.generic": network.Options };
    if (network.Driver === "weft") await this.plugin("NetworkDriver.CreateNetwork", { NetworkID, Options });
    this.networks.set(NetworkID, network);
    return { Id: NetworkID };
  }

  async #remove(NetworkID: string): Promise<object> {
    if (this.members.size > 0) throw new Error("it has active endpoints");
    if (this.networks.get(NetworkID)?.Driver === "weft")
      await this.plugin("NetworkDriver.DeleteNetwork", { NetworkID });
    this.networks.delete(NetworkID);
    return {};
  }
}
