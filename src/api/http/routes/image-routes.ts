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

/** Slashes in an image name must be percent-encoded in the path. */
export const imageRoutes: readonly AnyRoute[] = [
  route({
    method: "GET",
    path: "/v1/images",
    operation: "images",
    summary: "Lists the images, newest first.",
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
    summary: "Fetches an image from its registry. The pull ends if the client disconnects.",
    body: ImagePull,
    response: { kind: "lines", item: PullProgress },
    run: ({ images }, { body, signal }) => images.pullImage(body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/images/import",
    operation: "importImage",
    summary: "Makes an image of a tar archive with a root directory.",
    body: ImageImport,
    response: { kind: "json", status: 201, schema: Image },
    run: ({ images }, { body, signal }) => images.importImage(body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/images/load",
    operation: "loadImages",
    summary: "Reads the images in an archive.",
    body: ImageLoad,
    response: { kind: "list", item: Image },
    run: ({ images }, { body, signal }) => images.loadImages(body, signal),
  }),
  route({
    method: "POST",
    path: "/v1/images/{image}/tag",
    operation: "tagImage",
    summary: "Gives an image a further name. Another image loses this name.",
    query: z.strictObject({ name: z.string().meta({ description: "The new name." }) }),
    response: { kind: "nothing" },
    run: ({ images }, { reference, query }) => images.tagImage(reference, query.name),
  }),
  route({
    method: "DELETE",
    path: "/v1/images/{image}",
    operation: "removeImage",
    summary: "Removes an image's name, and with its last name the image.",
    query: z.strictObject({
      force: flag(
        "Remove all names of an image that is given by its id, and also a name that a sandbox uses.",
      ),
    }),
    response: { kind: "json", status: 200, schema: ImageRemoval },
    run: ({ images }, { reference, query }) => images.removeImage(reference, query),
  }),
  route({
    method: "POST",
    path: "/v1/images/prune",
    operation: "pruneImages",
    summary: "Removes the images that have no tag and no sandbox.",
    query: z.strictObject({ all: flag("Also remove images with a tag.") }),
    response: { kind: "json", status: 200, schema: ImageRemoval },
    run: ({ images }, { query }) => images.pruneImages(query),
  }),
  route({
    method: "POST",
    path: "/v1/auth",
    operation: "checkAuth",
    summary: "Asks a registry whether it accepts a login. The daemon does not keep the login.",
    body: AuthConfig,
    response: { kind: "nothing" },
    run: ({ images }, { body, signal }) => images.checkAuth(body, signal),
  }),
];
