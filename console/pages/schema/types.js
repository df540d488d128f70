// SPDX-License-Identifier: Apache-2.0

/** @type {Record<string, {label: string, ending: string, example: string}>} */
export const TYPES = {
	json: {
		label: "JSON Schema",
		ending: "json",
		example: `{
  "type": "object",
  "required": ["id"],
  "properties": {
    "id": {"type": "integer"},
    "total": {"type": "number", "minimum": 0}
  }
}
`,
	},
	protobuf: {
		label: "Protobuf",
		ending: "proto",
		example: `syntax = "proto3";

message Order {
  uint64 id = 1;
  double total = 2;
}
`,
	},
	avro: {
		label: "Avro",
		ending: "avsc",
		example: `{
  "type": "record",
  "name": "Order",
  "fields": [
    {"name": "id", "type": "long"},
    {"name": "total", "type": "double"}
  ]
}
`,
	},
	graphql: {
		label: "GraphQL",
		ending: "graphql",
		example: `type Query {
  order(id: ID!): Order
}

type Order {
  id: ID!
  total: Float
}
`,
	},
};

/** @type {(type: string) => string} */
export const typeLabel = (type) => TYPES[type]?.label ?? type;
