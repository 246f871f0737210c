/* The meaning of the schemas that the generator produces: directories, integer bounds, string lengths and enums. */

export type ModelSchema =
  | boolean
  | {
      readonly type: 'object';
      readonly properties: Readonly<Record<string, ModelSchema>>;
      readonly additionalProperties?: ModelSchema;
    }
  | { readonly type: 'integer'; readonly minimum: number; readonly maximum: number }
  | { readonly type: 'string'; readonly maxLength: number }
  | { readonly enum: readonly string[] };

interface ModelWrite {
  readonly value: string;
  /** The value is the result of an `add`. */
  readonly isSum: boolean;
  /** The schema was set at level 9 or later. */
  readonly isStandard: boolean;
}

/** `path` is what remains of the key below this schema; undefined if nothing does. */
export function allows(schema: ModelSchema, path: string | undefined, write: ModelWrite): boolean {
  const { value, isSum, isStandard } = write;
  if (typeof schema === 'boolean') return schema;
  if ('properties' in schema) {
    // No generated value is a JSON object.
    if (path === undefined) return false;
    const below = (name: string) => (path === name ? undefined : path.slice(name.length + 1));
    const declared = Object.entries(schema.properties).filter(([name]) => `${path}/`.startsWith(`${name}/`));
    if (declared.length > 0) return declared.every(([name, child]) => allows(child, below(name), write));
    // No generated `additionalProperties` is an object, so in a standard schema the rest of the path is one name.
    const isOneName = isStandard && !/^\/|\/$/.test(path) && path.split('/').length <= 32;
    return allows(
      schema.additionalProperties ?? true,
      isOneName ? undefined : below(path.split('/')[0] ?? ''),
      write,
    );
  }
  if (path !== undefined) return false;
  if ('enum' in schema) return schema.enum.includes(value);
  if (schema.type === 'string')
    return !isSum && value.length <= 2 * schema.maxLength && [...value].length <= schema.maxLength;
  const number = /^\s*-?(0|[1-9]\d*)(\.\d+)?(e\d+)?\s*$/.test(value) ? Number(value) : Number.NaN;
  return Number.isInteger(number) && number >= schema.minimum && number <= schema.maximum;
}
