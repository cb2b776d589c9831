// The functions that tools/templates.js writes into the code that is checked.

/** Returns the function that a tag stands for. A tag that is a string names an HTML element. */
declare function asComponent<Tag>(
  tag: Tag,
): Tag extends string
  ? (attributes: object) => unknown
  : Tag extends (...props: infer Props) => unknown
    ? Props extends []
      ? (props: Record<string, never>) => unknown
      : Tag
    : Tag;

/** Accepts a component's `key`, which is not one of its properties. */
declare function asKey(key: unknown): object;
