import { z } from "zod";
import {
  NodeVolumes,
  Volume,
  VolumeCreate,
  VolumeMove,
  VolumeRelease,
  VolumeRemoval,
} from "../../schema/index.ts";
import { type AnyRoute, FiltersParam, route } from "../route.ts";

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
    summary: "Removes unused volumes.",
    query: z.strictObject({ filters: FiltersParam }),
    response: { kind: "json", status: 200, schema: VolumeRemoval },
    run: ({ volumes }, { query }) => volumes.pruneVolumes(query.filters),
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
    query: VolumeMove,
    response: { kind: "json", status: 200, schema: VolumeRelease },
    run: ({ services }, { reference, query }) => services.releaseVolume(reference, query),
  }),
];
