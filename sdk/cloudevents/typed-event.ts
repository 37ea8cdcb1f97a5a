/**
 * An event with the members of `Base`, whose `type` is one of the keys of `Events` and decides the type of `data`.
 * `Events` is the interface that `weir types generate` writes. If it is `unknown`, this is just `Base`.
 *
 * `data` is optional if `HasData` is not `true`, or nothing is known about the type's data. Nothing is checked at run
 * time.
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
          Events[Type],
          HasData
        >;
    }[keyof Events & string];

type DataMember<Data, HasData extends boolean> = unknown extends Data
  ? { readonly data?: unknown }
  : [HasData] extends [true]
    ? { readonly data: Data }
    : { readonly data?: Data };
