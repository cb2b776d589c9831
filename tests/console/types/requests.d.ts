/** A 64-bit integer, which JSON carries as a string. */
type Int64 = `${number}`;

/** A message as a client writes it: any field may be omitted, and a 64-bit integer may be a number. */
type Input<T> = T extends Int64
  ? Int64 | number
  : T extends (infer Element)[]
    ? Input<Element>[]
    : T extends object
      ? { [Key in keyof T]?: Input<T[Key]> }
      : T;

/** The request of a unary RPC. An idempotency key cannot be omitted. */
type CallRequest<Method extends keyof Calls> = Input<Calls[Method]["request"]> &
  (Calls[Method]["request"] extends { requestId: string } ? { requestId: string } : unknown);
