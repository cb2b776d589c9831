// Keeps the writes of one conversation in order.

/** Runs tasks one at a time, so that a retry cannot be overtaken by a later message. A failure does not stop later tasks. */
export class Serial {
  #last: Promise<unknown> = Promise.resolve();

  run<T>(task: () => Promise<T>): Promise<T> {
    const result = this.#last.then(task);
    this.#last = result.catch(() => {});
    return result;
  }
}
