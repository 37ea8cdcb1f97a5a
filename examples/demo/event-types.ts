const object = (properties: object): object => ({
  type: "object",
  properties,
  required: Object.keys(properties),
});
const oneOf = (description: string, ...values: readonly string[]): object => ({
  type: "string",
  description,
  enum: values,
});

const amount = {
  type: "number",
  description: "In the currency's main unit, with tax.",
  minimum: 0,
  multipleOf: 0.01,
};
const currency = oneOf("An ISO 4217 code.", "EUR", "USD", "GBP");

/** Descriptions of the types that `weir generate` sends. */
export const EVENT_TYPES: Readonly<
  Record<string, { description: string; public?: true; schema: object; example: object }>
> = {
  "com.acme.order.placed": {
    description: "A customer completed the checkout. The order is not paid yet.",
    public: true,
    schema: object({
      total: amount,
      currency,
      customer: { type: "string", description: "The customer's id.", pattern: "^customer-\\d+$" },
      items: {
        type: "array",
        description: "One entry for each line of the order.",
        minItems: 1,
        items: object({
          product: { type: "string", description: "The product's name in the catalogue." },
          count: { type: "integer", minimum: 1 },
        }),
      },
    }),
    example: {
      total: 119.99,
      currency: "EUR",
      customer: "customer-42",
      items: [{ product: "lamp", count: 2 }],
    },
  },
  "com.acme.payment.captured": {
    description: "The payment for an order arrived. The subject is the order.",
    public: true,
    schema: object({
      amount,
      currency,
      method: oneOf("How the customer paid.", "card", "invoice", "wallet"),
    }),
    example: { amount: 119.99, currency: "EUR", method: "card" },
  },
  "com.acme.payment.failed": {
    description: "An attempt to pay for an order failed. The customer may try again.",
    public: true,
    schema: object({
      amount,
      currency,
      error: { type: "string", description: "The payment provider's reason." },
    }),
    example: { amount: 119.99, currency: "EUR", error: "card declined" },
  },
  "com.acme.parcel.shipped": {
    description: "A carrier collected the parcel of an order.",
    public: true,
    schema: object({
      carrier: oneOf("Who delivers it.", "dhl", "ups", "dpd"),
      kilograms: { type: "number", minimum: 0 },
    }),
    example: { carrier: "dhl", kilograms: 2.4 },
  },
  "com.acme.page.viewed": {
    description: "A visitor opened a page of the shop.",
    schema: object({
      path: { type: "string" },
      ms: { type: "integer", description: "How long the page took to load, in milliseconds." },
      mobile: { type: "boolean" },
    }),
    example: { path: "/lamps", ms: 180, mobile: true },
  },
  "com.acme.sensor.reading": {
    description:
      "The climate in the warehouse. A few readings are above the schema's maximum, and show a warning.",
    schema: object({
      celsius: { type: "number", maximum: 30 },
      humidity: { type: "integer", description: "Relative, in percent.", minimum: 0, maximum: 100 },
    }),
    example: { celsius: 21.5, humidity: 45 },
  },
};
