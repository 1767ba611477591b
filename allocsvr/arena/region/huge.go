package region

// hugePageBytes is the huge page size on amd64, and on arm64 with 4 KiB pages. On other platforms
// the kernel rejects the request.
const hugePageBytes = 2 << 20

// collapseHugePages converts the file's newly added memory to huge pages. With millions of keys in
// 4 KiB pages, address translation would cost more than the memory access. The new memory is still
// unused, so the conversion blocks no caller. A huge page may extend up to 2 MB past the end of the
// file, and later growth uses that memory. A failure (an older kernel, a file on disk, fragmented
// memory) only costs speed, and the memory stays reserved.
func (r *File) collapseHugePages() {
	for r.size > r.hugeEnd && r.hugeEnd+hugePageBytes <= int64(len(r.mem)) {
		r.hugeErr = makeHuge(r.mem[r.hugeEnd : r.hugeEnd+hugePageBytes])
		r.hugeEnd += hugePageBytes
	}
}
