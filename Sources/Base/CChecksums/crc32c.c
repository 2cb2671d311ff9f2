// CRC-32C in C because the processor's own instruction is reached by intrinsics that Swift does not import.
#include "CChecksums.h"
#include <string.h>

#define POLYNOMIAL 0x82f63b78u // Castagnoli, bit-reversed

static uint32_t tables[8][256];

__attribute__((constructor(200))) static void fill_tables(void) {
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int bit = 0; bit < 8; bit++) crc = crc & 1 ? crc >> 1 ^ POLYNOMIAL : crc >> 1;
        tables[0][byte] = crc;
    }
    for (uint32_t byte = 0; byte < 256; byte++)
        for (int slice = 1; slice < 8; slice++)
            tables[slice][byte] = tables[slice - 1][byte] >> 8 ^ tables[0][tables[slice - 1][byte] & 0xff];
}

uint32_t martlet_crc32c_portable(uint32_t crc, const void *bytes, size_t count) {
    const uint8_t *at = bytes;
    crc = ~crc;
    for (; count >= 8; at += 8, count -= 8) { // eight bytes a round, one table for each
        uint32_t low = crc ^ ((uint32_t)at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 | (uint32_t)at[3] << 24);
        crc = tables[7][low & 0xff] ^ tables[6][low >> 8 & 0xff] ^ tables[5][low >> 16 & 0xff] ^ tables[4][low >> 24]
            ^ tables[3][at[4]] ^ tables[2][at[5]] ^ tables[1][at[6]] ^ tables[0][at[7]];
    }
    for (; count > 0; at++, count--) crc = crc >> 8 ^ tables[0][(crc ^ *at) & 0xff];
    return ~crc;
}

#if defined(__x86_64__)
#include <nmmintrin.h>

// The instruction takes three cycles, but one can start in each cycle. Three lanes of this many bytes are therefore computed at once.
enum { LANE = 448 };

// The effect of a lane of zeros on each byte of the state.
static uint32_t lane_tables[4][256];

__attribute__((constructor(201))) static void fill_lane_tables(void) {
    static const uint8_t zeros[LANE];
    for (int position = 0; position < 4; position++)
        for (uint32_t byte = 0; byte < 256; byte++)
            lane_tables[position][byte] = ~martlet_crc32c_portable(~(byte << 8 * position), zeros, LANE);
}

static uint32_t after_lane(uint64_t state) {
    return lane_tables[0][state & 0xff] ^ lane_tables[1][state >> 8 & 0xff] ^ lane_tables[2][state >> 16 & 0xff]
        ^ lane_tables[3][state >> 24 & 0xff];
}

static uint64_t word_at(const uint8_t *at) {
    uint64_t word;
    memcpy(&word, at, 8);
    return word;
}

__attribute__((target("sse4.2"))) static uint32_t with_instruction(uint32_t crc, const uint8_t *at, size_t count) {
    uint64_t wide = ~crc;
    for (; count >= 3 * LANE; at += 3 * LANE, count -= 3 * LANE) {
        uint64_t second = 0, third = 0;
        for (int offset = 0; offset < LANE; offset += 8) {
            wide = _mm_crc32_u64(wide, word_at(at + offset));
            second = _mm_crc32_u64(second, word_at(at + LANE + offset));
            third = _mm_crc32_u64(third, word_at(at + 2 * LANE + offset));
        }
        wide = after_lane(after_lane(wide) ^ second) ^ third;
    }
    for (; count >= 8; at += 8, count -= 8) wide = _mm_crc32_u64(wide, word_at(at));
    uint32_t narrow = (uint32_t)wide;
    for (; count > 0; at++, count--) narrow = _mm_crc32_u8(narrow, *at);
    return ~narrow;
}

uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count) {
    return __builtin_cpu_supports("sse4.2") ? with_instruction(crc, bytes, count)
                                            : martlet_crc32c_portable(crc, bytes, count);
}
#else
uint32_t martlet_crc32c(uint32_t crc, const void *bytes, size_t count) {
    return martlet_crc32c_portable(crc, bytes, count);
}
#endif
