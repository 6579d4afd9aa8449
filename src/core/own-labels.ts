/** The label with the name of the stack that a service, a network or a container belongs to. A stack has no record of its own. */
export const stackLabel = "weft.stack";

/** The label with the name of the service whose task a container is. */
export const serviceLabel = "weft.service";

/** The label with the id of the task that a container runs. */
export const taskLabel = "weft.task";
