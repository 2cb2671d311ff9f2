#include "CGRPCShim.h"

#include <limits.h>
#include <string.h>
#include <zlib.h>

enum { BROKEN = -1, TOO_LONG = -2, LARGEST_WINDOW = 15, GZIP_HEADER = 16 };

// A block of 12 bytes without output can take microseconds. The shortest blocks of zlib's encoder have 127 symbols.
enum { FREE_BLOCK_COUNT = 1024, OUTPUT_PER_BLOCK = 100 };

ptrdiff_t martlet_inflate(const uint8_t *input, size_t input_length, int is_gzip, uint8_t *output, size_t capacity) {
    if (input_length > UINT_MAX || capacity > UINT_MAX) return TOO_LONG;
    z_stream stream;
    memset(&stream, 0, sizeof(stream));
    if (inflateInit2(&stream, is_gzip ? LARGEST_WINDOW + GZIP_HEADER : LARGEST_WINDOW) != Z_OK) return BROKEN;
    stream.next_in = (Bytef *)input;
    stream.avail_in = (uInt)input_length;
    stream.next_out = output;
    stream.avail_out = (uInt)capacity;
    int outcome = Z_OK;
    for (size_t count = 0; outcome == Z_OK && count <= FREE_BLOCK_COUNT + (capacity - stream.avail_out) / OUTPUT_PER_BLOCK; count++) {
        outcome = inflate(&stream, Z_BLOCK);
        // gzip data is a series of members (RFC 1952, 2.2).
        if (outcome == Z_STREAM_END && stream.avail_in > 0) outcome = is_gzip ? inflateReset(&stream) : Z_DATA_ERROR;
    }
    ptrdiff_t length = (ptrdiff_t)(capacity - stream.avail_out);
    int is_full = stream.avail_out == 0;
    inflateEnd(&stream);
    if (outcome == Z_STREAM_END) return length;
    // If the output is full, zlib returns the same code as at the end of the input.
    return outcome == Z_BUF_ERROR && is_full ? TOO_LONG : BROKEN;
}
