/** Label holding the stack name of a service, network or container. Stacks exist only as labels. */
export const stackLabel = "weft.stack";

/** Label holding the service name of a task's container. */
export const serviceLabel = "weft.service";

/** Label holding the task ID of a task's container. */
export const taskLabel = "weft.task";

/** Label set to `true` on the container of `weft service run`. */
export const oneOffLabel = "weft.one-off";

/** Label holding the name of a task's shipped image, which Docker and Podman know only by its ID. */
export const imageLabel = "weft.image";

/** A container with this label set to `true` may write to storage that others are writing to. */
export const multipleWritersLabel = "weft.allow-multiple-writers";

/** Labels that Docker Compose and podman-compose set on their containers. */
export const composeProjectLabel = "com.docker.compose.project";
export const composeServiceLabel = "com.docker.compose.service";
