/* The part of C11's atomics that Python.h names and tcc lacks. tools/setup uses it only for the draft of the core.
 * These operations are not atomic. The compiled modules hold the GIL, and call none of them themselves. */
#ifndef FOREBAY_STDATOMIC_H
#define FOREBAY_STDATOMIC_H

/* It has the size and the alignment of this type, which the interpreter's structures contain. */
typedef long double __uint128_t;

#define _Atomic(type) type
#define atomic_load(place) (*(place))
#define atomic_load_explicit(place, order) (*(place))
#define atomic_store(place, value) ((void)(*(place) = (value)))
#define atomic_store_explicit(place, value, order) atomic_store(place, value)
#define atomic_thread_fence(order) ((void)0)

#define FOREBAY_REPLACE(place, change) ({ __typeof__(*(place)) former = *(place); *(place) change; former; })
#define atomic_exchange(place, value) FOREBAY_REPLACE(place, = (value))
#define atomic_fetch_add(place, value) FOREBAY_REPLACE(place, += (value))
#define atomic_fetch_and(place, value) FOREBAY_REPLACE(place, &= (value))
#define atomic_fetch_or(place, value) FOREBAY_REPLACE(place, |= (value))
#define atomic_compare_exchange_strong(place, expected, value) \
    (*(place) == *(expected) ? (*(place) = (value), 1) : (*(expected) = *(place), 0))

#endif
