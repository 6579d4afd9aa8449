/** The label with the name of the stack that a service, a network or a container belongs to. A stack has no record of its own. */
export const stackLabel = "weft.stack";
