import { z } from "zod";
import {
  AuthConfig,
  Image,
  ImageImport,
  ImageLoad,
  ImagePull,
  ImageRemoval,
  PullProgress,
} from "../../schema/index.ts";
import { type AnyRoute, FiltersParam, flag, route } from "../route.ts";

/** Image routes. Clients must percent-encode any slashes in the `{image}` path parameter. */
export const imageRoutes: readonly AnyRoute[] = [
  route({
    method: "GET",
    path: "/v1/images",
    operation: "images",
    summary: "Lists images, newest first.",
    query: z.strictObject({ filters: FiltersParam }),
    response: { kind: "list", item: Image },
    run: ({ images }, { query }) => images.images(query.filters),
  }),
  route({
    method: "GET",
    path: "/v1/images/{image}",
    operation: "image",
    summary: "Describes an image.",
    response: { kind: "json", status: 200, schema: Image },
    run: ({ images }, { reference }) => images.image(reference),
  }),
  route({
    method: "POST",
    path: "/v1/images/pull",
    operation: "pullImage",
    summary: "Pulls an image from a registry. The pull is canceled if the client disconnects.",
    body: ImagePull,
    response: { kind: "lines", item: PullProgress },
    run: ({ images }, { body, signal }) => images.pullImage(body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/images/import",
    operation: "importImage",
    summary: "Creates an image from a root filesystem tarball.",
    body: ImageImport,
    response: { kind: "json", status: 201, schema: Image },
    run: ({ images }, { body, signal }) => images.importImage(body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/images/load",
    operation: "loadImages",
    summary: "Loads images from an archive.",
    body: ImageLoad,
    response: { kind: "list", item: Image },
    run: ({ images }, { body, signal }) => images.loadImages(body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/images/{image}/tag",
    operation: "tagImage",
    summary: "Tags an image. If the tag already exists, it is moved to this image.",
    query: z.strictObject({ name: z.string().meta({ description: "The new name." }) }),
    response: { kind: "nothing" },
    run: ({ images }, { reference, query }) => images.tagImage(reference, query.name),
  }),
  route({
    method: "DELETE",
    path: "/v1/images/{image}",
    operation: "removeImage",
    summary: "Untags an image, and removes the image if no tags remain.",
    query: z.strictObject({
      force: flag(
        "Remove a tag even if a container uses it. With an image ID, remove all of the image's tags.",
      ),
    }),
    response: { kind: "json", status: 200, schema: ImageRemoval },
    run: ({ images }, { reference, query }) => images.removeImage(reference, query),
  }),
  route({
    method: "POST",
    path: "/v1/images/prune",
    operation: "pruneImages",
    summary: "Removes unused, untagged images.",
    query: z.strictObject({ all: flag("Remove all unused images, not just untagged ones.") }),
    response: { kind: "json", status: 200, schema: ImageRemoval },
    run: ({ images }, { query }) => images.pruneImages(query),
  }),
  route({
    method: "POST",
    path: "/v1/auth",
    operation: "checkAuth",
    summary: "Validates registry credentials without storing them.",
    body: AuthConfig,
    response: { kind: "nothing" },
    run: ({ images }, { body, signal }) => images.checkAuth(body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/cluster/images",
    operation: "uploadImage",
    summary:
      "Opens a stream that uploads an image to the managers, so that services can use it without a registry.",
    response: { kind: "upgrade", isRaw: true },
    run: ({ shipping }) => shipping.uploadImage(),
  }),
];
