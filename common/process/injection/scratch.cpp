#include "common/process/injection/scratch.h"

#include <algorithm>
#include <array>

namespace drover {

Status Scratch::write_code(const ForeignMemory& memory) const {
  std::array<unsigned char, 208> code;
  code.fill(0x90);
  const auto put = [&](std::size_t at, std::initializer_list<unsigned char> bytes) {
    std::copy(bytes.begin(), bytes.end(), code.begin() + static_cast<std::ptrdiff_t>(at));
  };
  put(0, {0x0f, 0x05, 0xcc});                            // syscall; int3
  put(64, {0xb8, 34, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7});  // pause; again
  put(96, {
              // clang-format off
              0x48, 0x8b, 0x03,                    // next: mov rax,[rbx]
              0x48, 0x85, 0xc0,                    // test rax,rax
              0x78, 0x2a,                          // js end
              0x48, 0x8b, 0x7b, 0x08,              // mov rdi,[rbx+8]
              0x48, 0x8b, 0x73, 0x10,              // mov rsi,[rbx+16]
              0x48, 0x8b, 0x53, 0x18,              // mov rdx,[rbx+24]
              0x4c, 0x8b, 0x53, 0x20,              // mov r10,[rbx+32]
              0x4c, 0x8b, 0x43, 0x28,              // mov r8,[rbx+40]
              0x4c, 0x8b, 0x4b, 0x30,              // mov r9,[rbx+48]
              0x0f, 0x05,                          // syscall
              0x48, 0x89, 0x43, 0x38,              // mov [rbx+56],rax
              0x48, 0x83, 0xc3, 0x40,              // add rbx,64
              0x48, 0x39, 0xe8, 0x0f, 0x1f, 0x00,  // cmp rax,rbp; nop
              0x76, 0xce,                          // jbe next
              0xcc,                                // end: int3
                     // clang-format on
          });
  put(160, {
               // clang-format off
               0xb8, 13, 0, 0, 0,       // next: mov eax,rt_sigaction
               0x0f, 0x05,              // syscall
               0x48, 0x8d, 0x52, 0x20,  // lea rdx,[rdx+32]
               0x8d, 0x7f, 0x01,        // lea edi,[rdi+1]
               0x8d, 0x4f, 0xbf,        // lea ecx,[rdi-65]
               0xe3, 0x02,              // jrcxz end
               0xeb, 0xeb,              // jmp next
               0xb8, 186, 0, 0, 0,      // end: mov eax,gettid
               0x0f, 0x05,              // syscall
               0x89, 0xc7,              // mov edi,eax
               0x44, 0x89, 0xc6,        // mov esi,r8d
               0xb8, 200, 0, 0, 0,      // mov eax,tkill
               0x0f, 0x05,              // syscall
               0x41, 0xff, 0xe1,        // jmp r9
                                  // clang-format on
           });
  return memory.write(start_, std::as_bytes(std::span(code)));
}

}  // namespace drover
