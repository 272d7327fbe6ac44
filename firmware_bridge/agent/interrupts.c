/* Counts and durations of the interrupts that the firmware declares. It is the same for all ports. */
#include "inside.h"

void edge_interrupt_begins(uint16_t interrupt) { edge_agent.interrupts->states[interrupt].begun_us = edge_port_now_us(); }

void edge_interrupt_ends(uint16_t interrupt) {
    edge_interrupt_state *state = &edge_agent.interrupts->states[interrupt];
    uint32_t duration_us = edge_elapsed_us(state->begun_us, edge_port_now_us());
    if (duration_us > state->longest_us) state->longest_us = duration_us;
    state->runs++;
}

/* At 10 kHz, `runs` wraps around after five days. */
static void update_count(edge_interrupt_state *state) { state->count += (uint32_t)(state->runs - (uint32_t)state->count); }

static void update_counts(void) {
    for (uint16_t i = 0; i < edge_agent.interrupts->count; i++) update_count(&edge_agent.interrupts->states[i]);
}

static bool interrupt_entry(edge_out *out, uint32_t index) {
    if (index >= edge_agent.interrupts->count) return false;
    const edge_interrupt *interrupt = &edge_agent.interrupts->declared[index];
    edge_interrupt_state *state = &edge_agent.interrupts->states[index];
    update_count(state);
    edge_write_list(out);
    edge_write_whole(out, interrupt->number);
    edge_write_name(out, interrupt->name);
    edge_write_number(out, (int64_t)state->count);
    edge_write_whole(out, state->longest_us);
    edge_write_whole(out, edge_is_masked(interrupt->number));
    edge_write_end(out);
    return true;
}

void edge_watch_interrupts(const edge_interrupts *interrupts) {
    edge_agent.write_interrupt = interrupt_entry;
    edge_agent.update_interrupt_counts = update_counts;
    edge_agent.interrupts = interrupts;
}
