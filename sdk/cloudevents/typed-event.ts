import type { EventSchemas, InputOf, OutputOf } from "../schemas/schema.ts";

/**
 * An event with the members of `Base`, whose `type` is one of the keys of `Events` and decides the type of `data`.
 * `Events` is `typeof schemas`, or the interface that `weir types generate` writes. If `Events` is `unknown`, this type
 * is just `Base`.
 *
 * `data` is optional if `HasData` is not `true`, or nothing is known about the type's data. For an event that you read
 * from Weir, which has a `name`, `data` has the schema's output type. For an event that you publish, `data` has the
 * schema's input type.
 *
 * @example
 * ```ts
 * function handle(event: TypedEvent<Events, PlainEvent>) {
 *   if (event.type === "com.acme.order.placed") console.log(event.data.total);
 * }
 * ```
 */
export type TypedEvent<Events, Base, HasData extends boolean = true> = unknown extends Events
  ? Base
  : {
      [Type in keyof Events & string]: Omit<Base, "type" | "data"> & { readonly type: Type } & DataMember<
          Base extends { readonly name: string } ? OutputOf<Events[Type]> : InputOf<Events[Type]>,
          HasData
        >;
    }[keyof Events & string];

/**
 * An event of `get`, `list` or `tail`. With schemas, `data` is always optional, because the event may not match its
 * schema.
 */
export type FoundEvent<Events, Base, HasData extends boolean = true> = TypedEvent<
  Events,
  Base,
  Events extends EventSchemas ? false : HasData
>;

type DataMember<Data, HasData extends boolean> = unknown extends Data
  ? { readonly data?: unknown }
  : [HasData] extends [true]
    ? { readonly data: Data }
    : { readonly data?: Data };
