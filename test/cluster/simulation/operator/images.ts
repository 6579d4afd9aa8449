import assert from "node:assert/strict";
import type { TaskContainer } from "../../../../src/api/index.ts";
import type { ImageConfig } from "../../../../src/services/model/protocol.ts";

/** The part of a container's configuration that decides what it runs. */
export type Invocation = Pick<TaskContainer["Command"], "Image" | "Args">;

const images = new Map<string, ImageConfig>([
  ["postgres", { Entrypoint: ["entrypoint.sh"], Cmd: ["serve"], Volumes: ["/data"] }],
  // Derived from postgres, so it runs the same program.
  ["postgis", { Entrypoint: ["entrypoint.sh"], Cmd: ["serve"], Volumes: ["/data"] }],
  ["notes", { Entrypoint: ["notes"], Cmd: ["serve", "--port", "80"], Volumes: ["/数据"] }],
  ["uploader", { Entrypoint: [], Cmd: ["serve"], Volumes: [] }],
]);

/** Each command, with the program that it runs. The images' default program is `serve`. */
const programs = new Map([
  ["", "serve"],
  ["serve", "serve"],
  ["serve -c port=5433", "serve"],
  ["-c port=5433", "serve"], // an entrypoint passes options on to the default command
  ["serve --name=zoë", "serve"],
  ["serve --save 60 1", "serve"],
  ["serve jobs", "serve jobs"],
  ["backup", "backup"],
]);

export const repositories = ["postgres", "postgres", "postgis", "notes", "uploader", "uploader"] as const;
export const commands: readonly (readonly string[])[] = [
  [],
  ...programs.keys().map((command) => command.split(" ").filter((word) => word !== "")),
];
/** The last two differ only in characters that a volume's name can't have. */
export const targets = ["/data", "/data", "/data", "/files", "/données", "/数据", "/文件"] as const;

export function repositoryOf(reference = ""): string {
  return reference.replace(/[:@].*/, "").replace(/.*\//, "");
}

export function imageOf(reference: string | undefined): ImageConfig {
  return images.get(repositoryOf(reference)) ?? assert.fail(`unknown image ${reference}`);
}

export function isImageVolume({ Image }: Invocation, target: string): boolean {
  return imageOf(Image).Volumes.includes(target);
}

/** Returns a text that is equal for two copies of a program, whatever their images and options. */
export function programOf({ Image, Args }: Invocation): string {
  const program = programs.get(Args.join(" ")) ?? assert.fail(`unknown command ${Args}`);
  return [...imageOf(Image).Entrypoint, program].join(" ");
}
