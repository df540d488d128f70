/* SPDX-License-Identifier: Apache-2.0 */
/* observers — the services that record what the node does: the audit log, and the exporter of spans. */
#ifndef THEBES_NODE_OBSERVERS_H
#define THEBES_NODE_OBSERVERS_H

#include "thebes/node.h"

enum err node_observers_open(struct node *n); /* after JetStream; logs why it fails */
void node_observers_close(struct node *n);
bool node_audit_is_closed(const struct node *n); /* JetStream stays open until then */
bool node_observers_are_closed(const struct node *n);
void node_observers_free(struct node *n); /* after JetStream */

#endif
