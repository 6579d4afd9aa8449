import { z } from "zod";
import {
  NodeVolumes,
  Volume,
  VolumeCreate,
  VolumeMoveProgress,
  VolumeMoveRequest,
  VolumeRelease,
  VolumeReleaseRequest,
  VolumeRemoval,
  VolumeRemove,
} from "../../schema/index.ts";
import { type AnyRoute, FiltersParam, flag, route } from "../route.ts";

const nodeQuery = (defaultNode: string) =>
  z.strictObject({
    node: z
      .string()
      .optional()
      .meta({ description: `Default: ${defaultNode}.` }),
  });

export const volumeRoutes: readonly AnyRoute[] = [
  route({
    method: "POST",
    path: "/v1/volumes",
    operation: "createVolume",
    summary: "Creates a volume, unless it already exists with the same options.",
    body: VolumeCreate,
    response: { kind: "json", status: 201, schema: Volume },
    run: ({ volumes }, { body }) => volumes.createVolume(body),
  }),
  route({
    method: "GET",
    path: "/v1/volumes",
    operation: "volumes",
    summary: "Lists volumes.",
    query: z.strictObject({ filters: FiltersParam }),
    response: { kind: "list", item: Volume },
    run: ({ volumes }, { query }) => volumes.volumes(query.filters),
  }),
  route({
    method: "GET",
    path: "/v1/volumes/{volume}",
    operation: "volume",
    summary: "Describes a volume.",
    response: { kind: "json", status: 200, schema: Volume },
    run: ({ volumes }, { reference }) => volumes.volume(reference),
  }),
  route({
    method: "DELETE",
    path: "/v1/volumes/{volume}",
    operation: "removeVolume",
    summary: "Removes a volume and its data. If the volume was created with mount options, the data is kept.",
    response: { kind: "nothing" },
    run: ({ volumes }, { reference }) => volumes.removeVolume(reference),
  }),
  route({
    method: "POST",
    path: "/v1/volumes/prune",
    operation: "pruneVolumes",
    summary: "Removes volumes that no container or service uses.",
    query: z.strictObject({
      all: flag("Include named volumes, which are otherwise kept."),
      filters: FiltersParam,
    }),
    response: { kind: "json", status: 200, schema: VolumeRemoval },
    run: ({ volumes }, { query }) =>
      query.all ? volumes.pruneVolumes(query.filters) : { VolumesDeleted: [] },
  }),
  route({
    method: "GET",
    path: "/v1/cluster/volumes",
    operation: "clusterVolumes",
    summary: "Lists volumes on all nodes, including Docker and Podman volumes.",
    query: z.strictObject({ filters: FiltersParam }),
    response: { kind: "list", item: NodeVolumes },
    run: ({ services }, { query }) => services.clusterVolumes(query.filters),
  }),
  route({
    method: "POST",
    path: "/v1/cluster/volumes/{volume}/release",
    operation: "releaseVolume",
    summary: "Allows tasks bound to a volume to run on other nodes. No data is moved or deleted.",
    query: VolumeReleaseRequest.extend({
      force: flag(
        "Confirm that the volume's unreachable host is powered off, so that its tasks have stopped.",
      ),
    }),
    response: { kind: "json", status: 200, schema: VolumeRelease },
    run: ({ services }, { reference, query }) => services.releaseVolume(reference, query),
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{volume}/export",
    operation: "exportVolume",
    summary: "Opens a stream that sends a volume as a framed tar archive.",
    query: nodeQuery("the node that has the volume"),
    response: { kind: "upgrade", isRaw: true },
    sensitive: (_input, result) => ({ peer: result?.peer }),
    run: ({ volumeData }, { reference, query }) => volumeData.exportVolume(reference, query.node),
  }),
  route({
    method: "POST",
    path: "/v1/volumes/{volume}/import",
    operation: "importVolume",
    summary:
      "Opens a stream that fills a new or empty volume from a framed tar archive. The response is the name of the node.",
    query: nodeQuery("the node that the volume is bound to, or else this host"),
    response: { kind: "upgrade", isRaw: true },
    sensitive: (_input, result) => ({ peer: result?.peer }),
    run: ({ volumeData }, { reference, query }) => volumeData.importVolume(reference, query.node),
  }),
  route({
    method: "POST",
    path: "/v1/cluster/volumes/{volume}/remove",
    operation: "removeNodeVolume",
    summary: "Removes a volume and its data from a node, even if it belongs to Docker or Podman.",
    body: VolumeRemove,
    response: { kind: "nothing" },
    run: ({ volumeData }, { reference, body, signal }) =>
      volumeData.removeNodeVolume(reference, body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/cluster/volumes/{volume}/move",
    operation: "moveVolume",
    summary: "Moves a volume and its tasks to a node. The move continues if the client disconnects.",
    body: VolumeMoveRequest,
    response: { kind: "lines", item: VolumeMoveProgress },
    sensitive: true,
    run: ({ volumeData }, { reference, body, signal }) => volumeData.moveVolume(reference, body.Node, signal),
  }),
  route({
    method: "GET",
    path: "/v1/cluster/volume-moves",
    operation: "volumeMoves",
    summary: "Lists the running volume moves. A cluster runs one at a time.",
    response: { kind: "list", item: VolumeMoveProgress },
    run: ({ volumeData }) => volumeData.volumeMoves(),
  }),
  route({
    method: "POST",
    path: "/v1/cluster/volume-moves/cancel",
    operation: "cancelVolumeMove",
    summary: "Cancels the running volume move. Its tasks restart on the original node.",
    query: z.strictObject({
      volume: z.string().optional().meta({ description: "Only cancel a move that includes this volume." }),
    }),
    response: { kind: "json", status: 200, schema: VolumeMoveProgress },
    run: ({ volumeData }, { query }) => volumeData.cancelVolumeMove(query.volume),
  }),
];
