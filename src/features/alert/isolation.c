/* SPDX-License-Identifier: Apache-2.0 */
/* No task runs while the catalogue has no leader. So each node reports that by itself, to the alerts that its replica of the
 * catalogue has, and keeps these states in memory. */
#include "alert_internal.h"

#include "thebes/auth_accounts.h"
#include "thebes/local_owner.h"
#include "thebes/membership.h"

#define MINORITY_NS SECONDS(3)    /* without a leader and a majority */
#define LEADERLESS_NS SECONDS(30) /* without a leader, also after a start */

struct alarm {
	struct list link; /* in alerts.isolation.alarms */
	struct alert_sender sender;
	uint64_t revision; /* of the alert */
};

/* The faults of this node; the texts are empty without any. */
struct isolation {
	struct buf majority, damage;
};

static void isolation_describe(struct isolation *out, struct alerts *all)
{
	const struct alerts_parts *p = &all->parts;
	const struct catalogue_members *members = catalogue_members(p->catalogue);
	const struct relay *relay = p->stations->relay;
	const char *doubt = catalogue_doubt(p->catalogue);
	uint64_t now_ns = io_now_ns(all->io);
	bool is_led = relay ? relay_leader(relay, CATALOGUE_GROUP) != 0 : catalogue_is_leader(p->catalogue);
	unsigned count = 0, up_count = 0;
	for (const struct catalogue_member *m = members->at; relay && m < members->at + members->count; m++) {
		count += !m->is_removed;
		up_count += !m->is_removed && (m->id == p->stations->self || peers_is_up(relay->peers, m->id));
	}
	all->isolation.was_led |= is_led;
	if (is_led || !all->isolation.led_ns) all->isolation.led_ns = now_ns;
	if (is_led || 2 * up_count > count || !all->isolation.was_led) all->isolation.majority_ns = now_ns;
	if (is_led || (p->membership && membership_is_removed(p->membership))) return;
	if (doubt && now_ns - all->isolation.led_ns >= MINORITY_NS)
		buf_printf(&out->damage, "on node %s, %s", p->server_name, doubt);
	if (relay &&
		(now_ns - all->isolation.majority_ns >= MINORITY_NS || now_ns - all->isolation.led_ns >= LEADERLESS_NS))
		buf_printf(&out->majority,
			"node %s has lost the majority of its cluster: it reaches %u of %u nodes, and no leader",
			p->server_name, up_count, count);
}

static bool alert_owner_may(const struct alerts *all, const struct object *alert, struct slice subject)
{
	struct account *account = auth_account_load(all->parts.stations->auth, alert->account);
	struct local_client owner = { 0 };
	bool may = account && account->is_configured &&
		   local_open_as_owner(&owner, all->parts.stations->locals, account, alert->changed_by) &&
		   local_may_publish(&owner, subject);
	local_close(&owner);
	return may;
}

/* A condition belongs to its own trigger, or else to the doctor. A node that has a majority again, and no leader yet, has
 * not recovered. */
static void alarm_observe(struct alarm *a, const struct object *alert, struct isolation *now)
{
	struct alerts *all = a->sender.alerts;
	unsigned triggers = a->sender.definition.triggers;
	const struct {
		enum trigger trigger;
		struct buf *text;
		const char *request, *remedy;
	} kinds[] = {
		{ TRIGGER_node_down, &now->majority, "$JS.API.THEBES.CLUSTER.INFO",
			"start the missing nodes, or mend the network between them. Until then replicated stations "
			"accept no "
			"messages, and no other alert is sent" },
		{ TRIGGER_damage, &now->damage, "$JS.API.THEBES.CATALOGUE.INFO",
			"run thebes catalogue recover. Until then no other alert is sent" },
	};
	struct observation o;
	observation_init(&o);
	o.covered = all->isolation.led_ns == io_now_ns(all->io) ? triggers : 0;
	for (size_t i = 0; i < COUNT_OF(kinds); i++) {
		enum trigger t = triggers >> kinds[i].trigger & 1 ? kinds[i].trigger : TRIGGER_doctor;
		if (kinds[i].text->n && triggers >> t & 1 &&
			alert_owner_may(all, alert, slice_of_str(kinds[i].request)))
			observation_add(&o, &(struct condition) { .trigger = t,
						    .identity = kinds[i].request,
						    .node = all->parts.server_name,
						    .text = buf_str(kinds[i].text),
						    .remedy = kinds[i].remedy });
	}
	alert_sender_observe(&a->sender, &o);
	observation_deinit(&o);
}

static void alarm_free(struct alarm *a)
{
	list_remove(&a->link);
	alert_sender_deinit(&a->sender);
	mem_free(a);
}

static void alarms_add(struct alerts *all)
{
	size_t count;
	const struct object **alerts = objects_list(all->parts.catalogue, SLICE(ALERT_KIND), SLICE_NULL, &count);
	for (size_t i = 0; i < count; i++) {
		bool exists = false;
		struct js_error e;
		LIST_EACH (at, &all->isolation.alarms)
			exists |= CONTAINER_OF(at, struct alarm, link)->revision == alerts[i]->revision;
		if (exists || object_is_on_standby(all->parts.tasks, alerts[i])) continue;
		struct alarm *a = NEW(struct alarm);
		a->revision = alerts[i]->revision;
		list_push_back(&all->isolation.alarms, &a->link);
		if (alert_sender_init(&a->sender, all, alerts[i], &e))
			alert_state_init(&a->sender.state, alerts[i], SLICE_NULL);
		else
			alarm_free(a);
	}
	mem_free(alerts);
}

void isolation_check(struct alerts *all)
{
	struct isolation now = { 0 };
	isolation_describe(&now, all);
	bool has_problem = now.majority.n || now.damage.n;
	if (has_problem && !all->isolation.has_problem) alarms_add(all);
	all->isolation.has_problem = has_problem;
	LIST_EACH_SAFE (at, &all->isolation.alarms) {
		struct alarm *a = CONTAINER_OF(at, struct alarm, link);
		const struct alert_state *state = &a->sender.state;
		const struct object *alert = object_find(all->parts.catalogue, SLICE(ALERT_KIND),
			buf_slice(&a->sender.account), buf_slice(&a->sender.name));
		bool is_current = alert && alert->revision == a->revision;
		if (is_current) alarm_observe(a, alert, &now);
		bool is_idle = !json_object_size(alert_state_conditions(state)) && !alert_state_change_count(state) &&
			       !alert_state_message(state) && !mail_queue_recipients(state);
		if (!is_current || (is_idle && !has_problem)) alarm_free(a);
	}
	buf_deinit(&now.majority);
	buf_deinit(&now.damage);
}

void isolation_end(struct alerts *all)
{
	LIST_EACH_SAFE (at, &all->isolation.alarms) alarm_free(CONTAINER_OF(at, struct alarm, link));
	all->isolation.led_ns = 0;
	all->isolation.was_led = all->isolation.has_problem = false;
}
