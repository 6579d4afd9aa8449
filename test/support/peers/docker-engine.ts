import { DockerApi } from "./docker-api.ts";

export interface ContainerOptions {
  readonly name: string;
  /** Network name or ID, or `none` for no network. Defaults to the default bridge. */
  readonly network?: string;
  readonly aliases?: readonly string[];
  /** Defaults to sleeping forever. */
  readonly command?: readonly string[];
  /** Maps container ports to host ports, as in `{ "80/tcp": "8080" }`. "" leaves the host port unset. */
  readonly ports?: Readonly<Record<string, string>>;
}

export interface Container {
  readonly id: string;
  readonly name: string;
}

export interface NetworkOptions {
  readonly name: string;
  readonly driver?: string;
  readonly internal?: boolean;
  readonly ipv6?: boolean;
  readonly subnet?: string;
  readonly options?: Readonly<Record<string, string>>;
}

interface ContainerInspect {
  readonly State: { readonly Running: boolean; readonly Pid: number };
  readonly NetworkSettings: {
    readonly Networks: Readonly<Record<string, { readonly IPAddress: string }>>;
  };
}

const image = "busybox";
const forever = ["sleep", "2147483647"];

/** Docker Engine operations for tests and benchmarks. API errors are thrown as DockerError. */
export class DockerEngine {
  readonly api: DockerApi;

  constructor(socketPath: string) {
    this.api = new DockerApi(socketPath);
  }

  /** Returns the Engine version, such as `20.10.24+dfsg1`. */
  async version(): Promise<string> {
    return (await this.api.get<{ readonly Version: string }>("/version")).Version;
  }

  /** Imports a rootfs tarball as the image that all test containers use. */
  async importImage(tar: Uint8Array): Promise<void> {
    await this.api.upload(`/images/create?fromSrc=-&repo=${image}`, tar);
  }

  /** Returns the new network's ID. */
  async createNetwork({ name, driver, internal, ipv6, subnet, options }: NetworkOptions): Promise<string> {
    const { Id } = await this.api.post<{ readonly Id: string }>("/networks/create", {
      Name: name,
      CheckDuplicate: true,
      Driver: driver ?? "bridge",
      Internal: internal ?? false,
      EnableIPv6: ipv6 ?? false,
      Options: options ?? {},
      ...(subnet === undefined ? {} : { IPAM: { Config: [{ Subnet: subnet }] } }),
    });
    return Id;
  }

  deleteNetwork(network: string): Promise<void> {
    return this.api.delete(`/networks/${network}`);
  }

  /** Creates a container without starting it. */
  async createContainer(options: ContainerOptions): Promise<Container> {
    const { name, network, aliases, command = forever, ports = {} } = options;
    const bindings = Object.entries(ports).map(([port, hostPort]) => [port, [{ HostPort: hostPort }]]);
    const { Id } = await this.api.post<{ readonly Id: string }>(`/containers/create?name=${name}`, {
      Image: image,
      Cmd: command,
      ExposedPorts: Object.fromEntries(Object.keys(ports).map((port) => [port, {}])),
      HostConfig: {
        ...(network === undefined ? {} : { NetworkMode: network }),
        PortBindings: Object.fromEntries(bindings),
      },
      ...(network === undefined || aliases === undefined
        ? {}
        : { NetworkingConfig: { EndpointsConfig: { [network]: { Aliases: aliases } } } }),
    });
    return { id: Id, name };
  }

  async start({ id }: Container): Promise<void> {
    await this.api.postForText(`/containers/${id}/start`);
  }

  async run(options: ContainerOptions): Promise<Container> {
    const container = await this.createContainer(options);
    await this.start(container);
    return container;
  }

  /** Kills and removes a container. */
  remove({ id }: Container): Promise<void> {
    return this.api.delete(`/containers/${id}?force=1&v=1`);
  }

  async connect(network: string, { id }: Container): Promise<void> {
    await this.api.postForText(`/networks/${network}/connect`, { Container: id });
  }

  async disconnect(network: string, { id }: Container): Promise<void> {
    await this.api.postForText(`/networks/${network}/disconnect`, { Container: id });
  }

  inspect({ id }: Container): Promise<ContainerInspect> {
    return this.api.get(`/containers/${id}/json`);
  }

  /** Returns a container's IPv4 address on the named network. Throws if it has none. */
  async address(container: Container, network: string): Promise<string> {
    const { NetworkSettings } = await this.inspect(container);
    const address = NetworkSettings.Networks[network]?.IPAddress ?? "";
    if (address === "") throw new Error(`${container.name} has no address on ${network}`);
    return address;
  }

  /** Runs a command in a running container and returns its output. Throws on a nonzero exit code. */
  async exec({ id, name }: Container, ...command: readonly string[]): Promise<string> {
    const { Id } = await this.api.post<{ readonly Id: string }>(`/containers/${id}/exec`, {
      AttachStdout: true,
      AttachStderr: true,
      Tty: true, // disables stream multiplexing
      Cmd: command,
    });
    const output = await this.api.postForText(`/exec/${Id}/start`, { Detach: false, Tty: true });
    const { ExitCode } = await this.api.get<{ readonly ExitCode: number }>(`/exec/${Id}/json`);
    if (ExitCode !== 0) throw new Error(`${command.join(" ")} in ${name}: ${ExitCode}: ${output.trim()}`);
    return output;
  }
}
