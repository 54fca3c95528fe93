# The code that programs run to read their machine's wall clock. raw.rs and layout.rs explain the names in braces.
# It uses no memory but the stack and the clock's file, so it is safe in any thread and any signal handler.

.pushsection .rodata.temblor_clock_code, "a"
.globl temblor_clock_code
.hidden temblor_clock_code
temblor_clock_code:
    .quad {SIGNATURE}

.set .LSYS_close, 3
.set .LSYS_mmap, 9
.set .LSYS_gettimeofday, 96
.set .LSYS_clock_gettime, 228
.set .LSYS_clock_nanosleep, 230
.set .LCLOCK_TAI, 11
.set .LETIMEDOUT, 110
.set .LMAP_SHARED_FIXED_NOREPLACE, 0x100001
.set .LRED_ZONE, 128
.set .LSECOND, 1000000000
# How often a wait looks at the clock: 17 ms, so that it does not keep step with a strobe.
.set .LSLICE, 17000000
# The modes of .Lnow: count the read as evidence; don't; take each strobe at its higher value.
.set .LCOUNTED, 0
.set .LUNCOUNTED, 1
.set .LHIGHEST, 2

# Stands in for a system call, and like one changes only rax, rcx and r11.
# In: ax = its number, rax >> 16 = the position of its argument with a deadline, rcx = where to return, r11 = the routine.
# For the routine: ebp = the number, rbx = the saved arguments, r13 = the one with the deadline, r12 = its value.
.org temblor_clock_code + {REDIRECTED}
    lea rsp, [rsp - .LRED_ZONE]
    push rcx
    pushfq
    .irp register, rbx, rbp, r12, r13, r14, r15, r9, r8, r10, rdx, rsi, rdi
    push \register
    .endr
    mov rbx, rsp
    movzx ebp, ax
    shr eax, 16
    lea r13, [rbx + 8 * rax]
    mov r12, [r13]
    call r11
    mov [r13], r12
    .irp register, rdi, rsi, rdx, r10, r8, r9, r15, r14, r13, r12, rbp, rbx
    pop \register
    .endr
    popfq
    pop rcx
    lea rsp, [rsp + .LRED_ZONE]
    jmp rcx

# Makes the redirected call with the saved arguments.
.Lreissue:
    mov rdi, [rbx]
    mov rsi, [rbx + 8]
    mov rdx, [rbx + 16]
    mov r10, [rbx + 24]
    mov r8, [rbx + 32]
    mov r9, [rbx + 40]
    mov eax, ebp
    syscall
    ret

# clock_gettime(edi, rsi), for a wall clock. The kernel's function for the other clocks is at rax.
.org temblor_clock_code + {CLOCK_GETTIME}
    mov ecx, {WALL_CLOCKS}
    cmp edi, 31
    ja .Lother_clock
    bt ecx, edi
    jnc .Lother_clock
    push rsi
    push rdi
    mov edi, offset .LCOUNTED
    call .Lnow
    pop rdi
    cmp edi, offset .LCLOCK_TAI
    jne .Lstore_time
    sub rax, rdx
    push rax
    call .Ltrue_time
    pop rdx
    add rax, rdx
.Lstore_time:
    pop rsi
    call .Lsplit
    mov [rsi], rax
    mov [rsi + 8], rdx
    xor eax, eax
    ret
.Lother_clock:
    jmp rax

# gettimeofday(rdi, rsi). Either may be null.
.org temblor_clock_code + {GETTIMEOFDAY}
    push rdi
    test rsi, rsi
    jz .Lno_zone
    xor edi, edi
    mov eax, offset .LSYS_gettimeofday
    syscall
.Lno_zone:
    mov edi, offset .LCOUNTED
    call .Lnow
    pop rdi
    test rdi, rdi
    jz .Lno_timeval
    call .Lsplit
    mov [rdi], rax
    mov eax, edx
    xor edx, edx
    mov ecx, 1000
    div ecx
    mov [rdi + 8], rax
.Lno_timeval:
    xor eax, eax
    ret

# time(rdi), which may be null.
.org temblor_clock_code + {TIME}
    push rdi
    mov edi, offset .LCOUNTED
    call .Lnow
    call .Lsplit
    pop rdi
    test rdi, rdi
    jz .Lno_time
    mov [rdi], rax
.Lno_time:
    ret

# A wait until a wall time, in slices. It times out when the machine's clock reaches the deadline (r14), or when the time
# that was left at its beginning has passed (the true time r15).
.org temblor_clock_code + {WAIT}
    mov rsi, r12
    call .Ldeadline
    jae .Lreissue
    mov edi, offset .LUNCOUNTED
    call .Lnow
    lea r15, [r14 + rdx]
    sub r15, rax
.Lslice:
    mov rcx, r14
    sub rcx, rax
    mov rax, r15
    sub rax, rdx
    cmp rax, rcx
    cmovg rax, rcx
    # What is left. The last slice is empty, and lets the kernel choose between a time-out and another result.
    push rax
    mov ecx, offset .LSLICE
    cmp rax, rcx
    cmovg rax, rcx
    xor ecx, ecx
    test rax, rax
    cmovs rax, rcx
    add rax, rdx
    call .Lsplit
    push rdx
    push rax
    mov [r13], rsp
    call .Lreissue
    add rsp, 16
    pop rsi
    # A sleep reports its time-out as success.
    mov rcx, -.LETIMEDOUT
    xor edx, edx
    cmp ebp, offset .LSYS_clock_nanosleep
    cmove rcx, rdx
    cmp rax, rcx
    jne .Lwaited
    test rsi, rsi
    jle .Ltimed_out
    mov edi, offset .LUNCOUNTED
    call .Lnow
    jmp .Lslice
.Ltimed_out:
    push rax
    mov edi, offset .LCOUNTED
    call .Lnow
    pop rax
.Lwaited:
    ret

# Sets a timer to the true time at which the machine's clock will show its deadline.
.org temblor_clock_code + {SET_TIMER}
    lea rsi, [r12 + 16]
    call .Ldeadline
    jae .Lreissue
    # The call does not name the timer's clock. A monotonic one would have to run for eight years to get this far.
    cmp qword ptr [r12 + 16], 1 << 28
    jb .Lreissue
    mov edi, offset .LHIGHEST
    call .Lnow
    sub rdx, rax
    # 0 would disarm it.
    mov eax, 1
    add rdx, r14
    cmovg rax, rdx
    call .Lsplit
    push rdx
    push rax
    push qword ptr [r12 + 8]
    push qword ptr [r12]
    mov [r13], rsp
    call .Lreissue
    add rsp, 32
    ret

# r14 = the timespec at rsi, in ns. Clears the carry flag if it is invalid, or so late that it means "never".
.Ldeadline:
    imul r14, [rsi], offset .LSECOND
    add r14, [rsi + 8]
    cmp qword ptr [rsi + 8], offset .LSECOND
    jae .Lchecked
    mov rax, 1 << 33
    cmp [rsi], rax
.Lchecked:
    ret

# rax = the machine's time and rdx = the true time, in ns, for the mode in edi.
.Lnow:
    push rbx
    mov ebx, edi
    xor edi, edi
    call .Ltrue_time
    mov r8, rax
    mov r9, rax
    mov r10, qword ptr [{ACTIVE}]
.Lnext_fault:
    bsf rsi, r10
    jz .Lsummed
    btr r10, rsi
    imul esi, esi, {SLOT_SIZE}
    add esi, {SLOTS}
    # rdi = the fault's age, r11 = its share.
    xor eax, eax
    mov rdi, r8
    sub rdi, [rsi + {BEGUN}]
    cmovs rdi, rax
    mov rax, rdi
    imul qword ptr [rsi + {RATE}]
    shrd rax, rdx, 32
    add rax, [rsi + {OFFSET}]
    jz .Lnext_fault
    mov r11, rax
    mov rcx, [rsi + {PERIOD}]
    jrcxz .Ladd_share
    cmp ebx, offset .LHIGHEST
    jne .Lphase
    test r11, r11
    js .Lnext_fault
    jmp .Ladd_share
.Lphase:
    mov rax, rdi
    xor edx, edx
    div rcx
    test al, 1
    jnz .Lnext_fault
.Ladd_share:
    add r9, r11
    cmp ebx, offset .LCOUNTED
    jne .Lnext_fault
    lock inc qword ptr [rsi + {READS}]
    jmp .Lnext_fault
.Lsummed:
    # Linux has no time before 1970.
    xor eax, eax
    test r9, r9
    cmovns rax, r9
    mov rdx, r8
    pop rbx
    ret

# rax = the kernel's clock edi, in ns. The kernel's vDSO may fall back on a system call, which would be redirected.
.Ltrue_time:
    sub rsp, 16
    mov rsi, rsp
    mov eax, offset .LSYS_clock_gettime
    syscall
    pop rax
    imul rax, rax, offset .LSECOND
    pop rdx
    add rax, rdx
    ret

# Splits the ns in rax into seconds in rax and ns in rdx.
.Lsplit:
    xor edx, edx
    mov ecx, offset .LSECOND
    div rcx
    ret

# The loader. The vDSO's symbols point here and not to the code above, because some programs refuse one outside the vDSO.
.org temblor_clock_code + {LOADER}
.Lold_clock_gettime:
    .quad 0
.org temblor_clock_code + {LOADER} + {NEW_CLOCK_GETTIME}
    mov rax, [rip + .Lold_clock_gettime]
    mov ecx, {BASE} + {CLOCK_GETTIME}
    jmp rcx
.org temblor_clock_code + {LOADER} + {NEW_GETTIMEOFDAY}
    mov ecx, {BASE} + {GETTIMEOFDAY}
    jmp rcx
.org temblor_clock_code + {LOADER} + {NEW_TIME}
    mov ecx, {BASE} + {TIME}
    jmp rcx

# Maps the clock's file before the program's first instruction (r12). Reports the vDSO (r13) and the last result of mmap.
.org temblor_clock_code + {LOADER} + {LOAD}
    mov edi, {OPEN}
    mov eax, offset .LSYS_clock_gettime
    syscall
    mov r8, rax
    mov esi, {PAGE}
    mov r10d, offset .LMAP_SHARED_FIXED_NOREPLACE
    # The words, to read and write.
    mov edi, {BASE} + {PAGE}
    mov edx, 3
    mov r9d, {PAGE}
    mov eax, offset .LSYS_mmap
    syscall
    cmp rax, rdi
    jne .Lmapped
    # The code, to read and run.
    mov edi, {BASE}
    mov edx, 5
    xor r9d, r9d
    mov eax, offset .LSYS_mmap
    syscall
.Lmapped:
    mov rdx, rax
    mov edi, r8d
    mov eax, offset .LSYS_close
    syscall
    mov edi, {LOADED}
    mov rsi, r13
    mov eax, offset .LSYS_clock_gettime
    syscall
    # A program takes rdx for a function to call at its exit.
    xor edx, edx
    jmp r12

.org temblor_clock_code + {PAGE}
.popsection
