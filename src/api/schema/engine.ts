import { z } from "zod";
import { StringMap } from "./fields.ts";
import { EndpointConfig } from "./network.ts";

export const EngineName = z.enum(["docker", "podman"]);
export type EngineName = z.infer<typeof EngineName>;

/** The body of POST /v1/engines. */
export const EngineAdd = z
  .strictObject({
    Name: EngineName,
    Socket: z.string().optional().meta({
      description:
        "The path of the engine's Unix socket. Default: /var/run/docker.sock, or /run/podman/podman.sock.",
    }),
    Force: z.boolean().optional().meta({
      description: "Add the engine even if services would lose their volumes, or Podman its networks.",
    }),
  })
  .meta({ id: "EngineAdd" });
export type EngineAdd = z.infer<typeof EngineAdd>;

/** The host changes made while adding or removing an engine. */
export const EngineChanges = z
  .strictObject({
    Changes: z.array(z.string()).meta({ description: "Changes that weft made outside its own directories." }),
    Warnings: z.array(z.string()),
  })
  .meta({ id: "EngineChanges" });
export type EngineChanges = z.infer<typeof EngineChanges>;

/** A container engine whose containers can use weft's networks. */
export const Engine = z
  .strictObject({
    Name: EngineName,
    Socket: z.string().meta({ description: "The path of the engine's Unix socket." }),
    Version: z.string().meta({ description: "Empty if the engine has not reported its version." }),
    Tested: z.boolean().meta({ description: "Whether weft is tested against this major version." }),
    Problems: z.array(z.string()).meta({ description: "Detected problems and how to fix them." }),
  })
  .meta({ id: "Engine" });
export type Engine = z.infer<typeof Engine>;

/** Body of POST /v1/attachments, which connects an engine's container to one network. */
export const Attach = z
  .strictObject({
    Container: z.string().min(1).meta({ description: "Container ID assigned by the engine." }),
    Netns: z.string().min(1).meta({ description: "The path of the container's network namespace." }),
    Endpoint: EndpointConfig,
    Name: z.string().meta({
      description:
        "This and the following fields apply only when the container connects to its first network.",
    }),
    Hostname: z.string().default(""),
    Labels: StringMap.default({}),
    Ports: z.array(z.string()).default([]).meta({ description: "In the format of `weft run --publish`." }),
    Dns: z.array(z.string()).default([]),
    DnsSearch: z.array(z.string()).default([]),
    DnsOptions: z.array(z.string()).default([]),
  })
  .meta({ id: "Attach" });
export type Attach = z.infer<typeof Attach>;
export type AttachInput = z.input<typeof Attach>;

/** The body of POST /v1/attachments/detach. */
export const Detach = z
  .strictObject({
    Container: z.string().meta({ description: "Container ID assigned by the engine." }),
    Interface: z.string().meta({ description: "The name of the interface in the container." }),
  })
  .meta({ id: "Detach" });
export type Detach = z.infer<typeof Detach>;
