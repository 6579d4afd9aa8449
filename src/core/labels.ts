/** Label holding the stack name of a service, network or container. Stacks exist only as labels. */
export const stackLabel = "weft.stack";

/** Label holding the service name of a task's container. */
export const serviceLabel = "weft.service";

/** Label holding the task ID of a task's container. */
export const taskLabel = "weft.task";

/** Labels that Docker Compose and podman-compose set on their containers. */
export const composeProjectLabel = "com.docker.compose.project";
export const composeServiceLabel = "com.docker.compose.service";
